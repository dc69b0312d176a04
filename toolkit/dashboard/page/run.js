/**
 * Shows one run of a workflow: its state, the actions that an operator can take, and its timeline.
 *
 * @module
 */

import { linkTo } from "./address.js";
import { requestJson, useRequest } from "./asked.js";
import { ActionButton, ConfirmPrompt } from "./buttons.js";
import { formatDateTime, formatLongDuration } from "./format.js";
import { html, useState } from "./preact.js";
import { RunValues } from "./run_values.js";

/** @import { ChildRun, OpenTask } from "../../../os/workflow/flow.ts" */
/** @import { RunDetails, TimedTask } from "../../../os/workflow/inspect/messages.ts" */

/**
 * Returns the dashboard link to a workflow or a run.
 *
 * @param {(string | undefined)[]} segments
 */
export function workflowLinkOf(...segments) {
  return linkTo(["workflows", ...segments]);
}

/**
 * @param {string} service
 * @param {ChildRun} run
 */
function runLink(service, { service: otherService, workflow, id, account }) {
  const label = [otherService, workflow, id].filter(Boolean).join(" ");
  return html`<a href=${workflowLinkOf(otherService ?? service, workflow, id, account)}>${label}</a>`;
}

/** @param {{ state: string, queued?: boolean }} run */
export function stateTag({ state, queued }) {
  const shownState = queued ? "queued" : state;
  return html`<span class="tag" data-state=${shownState}>${shownState}</span>`;
}

/**
 * Describes what an open task is waiting for.
 *
 * @param {OpenTask & Pick<TimedTask, "isWaitingToBegin">} task
 * @param {{ state: string, now: number }} run
 */
export function describeWait({ type, signals, until = 0, child, isWaitingToBegin }, { state, now }) {
  if (child) return "waits for its child";
  if (state === "blocked" && (type === "step" || type === "undo")) return "blocked";
  if (isWaitingToBegin) return "waits to begin";
  if (!signals && until <= now) return until ? "is due" : "open";
  return `waits${signals ? ` for ${signals.join(" or ")}` : ""}${
    until > now ? ` until ${formatDateTime(until)}` : ""
  }`;
}

/** The actions that the user must confirm: the question, and the labels of its answers. */
const QUESTIONS = {
  cancel: ["A canceled run undoes its steps, and cannot be continued.", "Cancel and undo", "Keep it"],
  noEffect: [
    "The step will run again with a new key. If it has taken effect after all, it takes effect twice.",
    "It had no effect: resume",
    "Change nothing",
  ],
};

/** @param {{ names: { service: string, workflow: string, id: string, account?: string } }} props */
export function Run({ names }) {
  /** @type {{ value?: RunDetails, error?: string, refresh: () => void }} */
  const { value: run, error, refresh } = useRequest("-/runs", { body: { ...names, action: "show" } });
  const [question, setQuestion] = useState(/** @type {keyof typeof QUESTIONS | undefined} */ (undefined));
  const [refusalMessage, setRefusalMessage] = useState("");
  const actionHandler = (/** @type {string} */ action) => async () => {
    const request = action === "noEffect" ? { action: "resume", noEffect: true } : { action };
    setRefusalMessage((await requestJson("-/runs", { ...names, ...request })).error ?? "");
    // Wait a moment, because the node responds before it has applied the action to the run.
    await new Promise((resolve) => setTimeout(resolve, 400));
    setQuestion(undefined);
    refresh();
  };
  const isPossible = {
    cancel: run !== undefined && run.ended === undefined && !run.canceled,
    resume: run?.state === "blocked" ||
      run?.open.some(({ type, until = 0 }) =>
        // A run with an open call has a reason while the service of the child is down.
        type === "call" ? run.reason !== undefined : (type === "step" || type === "undo") && until > run.now
      ),
    noEffect: run?.takesNoEffect,
    retry: run?.state === "failed" && !retryObstacleOf(run),
  };
  const problem = error ?? refusalMessage;
  return html`
    <section class="panel run">
      <header>
        <h2>${names.id} ${run && stateTag(run)}</h2>
        <div class="actions">
          ${isPossible.resume &&
            html`<${ActionButton} class="main" action=${actionHandler("resume")}>Resume<//>`}
          ${isPossible.noEffect &&
            html`<${ActionButton} action=${() => setQuestion("noEffect")}>Resume with --no_effect…<//>`}
          ${isPossible.retry &&
            html`<${ActionButton} class="main" action=${actionHandler("retry")}>Retry<//>`}
          ${isPossible.cancel && html`<${ActionButton} action=${() => setQuestion("cancel")}>Cancel run<//>`}
        </div>
      </header>
      ${question && isPossible[question] && html`
        <${ConfirmPrompt} key=${question} yes=${QUESTIONS[question][1]} no=${QUESTIONS[question][2]}
          onYes=${actionHandler(question)} onNo=${() => setQuestion(undefined)}>${QUESTIONS[question][0]}<//>
      `}
      ${problem && html`<p class="empty broken" role="alert">${problem}</p>`}
      ${run === undefined && !problem && html`<p class="empty">Looking for the run…</p>`}
      ${run?.pausedAt && html`
        <p class="empty" role="status">
          ${`The workflow is paused since ${formatDateTime(run.pausedAt)}. `}
          ${(run.due ?? Infinity) <= run.now
            ? "This run continues after the pause."
            : "No step begins before the pause ends."}
        </p>
      `}
      ${run && runSummaryOf(run, names.service)}
    </section>
    ${run && run.tasks.length > 0 && timeLineOf(run, names.service)}
    ${run && html`<${RunValues} names=${names} />`}
  `;
}

/**
 * @param {RunDetails} run
 * @param {string} service
 */
function runSummaryOf(run, service) {
  const { state, reason, started, version, ended, canceled, due, tasks, unread, trace } = run;
  const facts = Object.entries({
    Reason: reason,
    Progress: "progress" in run && html`<code>${JSON.stringify(run.progress)}</code>`,
    Retry: state === "failed" && retryObstacleOf(run),
    Account: run.account,
    Parent: run.parent && runLink(service, run.parent),
    Started: formatDateTime(started),
    Restarts: run.restarts && `${run.restarts}. The time line begins at the last one`,
    Version: version,
    Ended: ended && `${formatDateTime(ended)}, after ${formatLongDuration(ended - started)}`,
    Canceled: canceled && !ended && "It ends when its steps are undone",
    "Kept until": ended && due && formatDateTime(due),
    "Next try": state === "blocked" && (due ? dueText(due, run) : "When it is resumed"),
    Begins: state === "waiting" && tasks.length === 0 && due && dueText(due, run),
    "Unread signals": unread.join(", "),
    Trace: trace && html`<a href=${`#/calls/${trace}`}><code>${trace}</code></a>`,
  }).map(([name, value]) =>
    value && html`
      <dt>${name}</dt>
      <dd>${value}</dd>
    `
  );
  return html`<dl>${facts}</dl>`;
}

/**
 * Says why a failed run cannot be retried, if that is so.
 *
 * @param {RunDetails} run
 */
function retryObstacleOf({ hasUndone, hasFailedRemoteChild, parent }) {
  if (hasUndone) return "Not possible: it has undone a step";
  if (hasFailedRemoteChild) return "Not possible: its child in another service has failed or was canceled";
  return parent && (parent.service ? "Not possible: its parent gets the error" : "Only through its parent");
}

/**
 * Says when a run continues. A time that has passed is not shown, because the run has not continued then.
 *
 * @param {number} due
 * @param {RunDetails} run
 */
function dueText(due, { now, pausedAt }) {
  if (due > now) return formatDateTime(due);
  return pausedAt ? "After the pause" : "When a node is free";
}

/**
 * @param {RunDetails} run
 * @param {string} service
 */
function timeLineOf({ tasks, omitted, ended, now, state }, service) {
  const startAt = Math.min(...tasks.map(({ began }) => began));
  const endAt = Math.max(startAt + 1, ended ?? now, ...tasks.map((task) => task.ended ?? task.until ?? 0));
  const percentOfTimeline = (/** @type {number} */ ms) => `${100 * Math.max(0, ms) / (endAt - startAt)}%`;
  const renderTimelineBar = (/** @type {string} */ kind, /** @type {number} */ from, to = from) => {
    const style = { left: percentOfTimeline(from - startAt), width: percentOfTimeline(to - from) };
    return html`<i class=${kind} style=${style} />`;
  };
  const rows = tasks.map((task) => {
    const { type, name, outcome, began, until = 0, failedAt, failures, reason } = task;
    const end = task.ended ?? task.blockedAt ?? now;
    const isPause = type === "sleep" || type === "wait" || type === "call";
    return html`
      <li>
        <p>
          <span>${type}</span> <b>${name}</b>
          <small>${task.outcome === "open" ? describeWait(task, { state, now }) : resultOf(task)}</small>
          ${task.child && html`<small>${runLink(service, task.child)}</small>`}
          ${failures > 0 && html`<small class="broken">attempt ${failures}: ${reason}</small>`}
        </p>
        <div class="track" title=${`From ${formatDateTime(began)}`}>
          ${until > now && renderTimelineBar("ahead", now, until)}
          ${!task.isWaitingToBegin &&
            renderTimelineBar(outcome === "failed" ? "failed" : isPause ? "pause" : "work", began, end)}
          ${failedAt.map((time) => renderTimelineBar("failed", time))}
          ${ended === undefined && renderTimelineBar("now", now)}
        </div>
        <span class="number">${task.isWaitingToBegin ? "–" : formatLongDuration(end - began)}</span>
      </li>
    `;
  });
  return html`
    <section class="panel time-line">
      <header>
        <h2>Time line</h2>
        <small>
          ${omitted > 0 && `The latest ${tasks.length} of ${tasks.length + omitted}. `}
          ${ended === undefined && "The dashed line is now."}
        </small>
      </header>
      <div class="scale">
        <p><small>${formatDateTime(startAt)}</small><small>${formatDateTime(endAt)}</small></p>
      </div>
      <ol>${rows}</ol>
    </section>
  `;
}

/** @param {TimedTask} task A task that has ended. */
function resultOf(task) {
  if (task.signal !== undefined) return `got ${task.signal}`;
  if (task.outcome !== "ok") return task.outcome;
  return task.failures > 0 ? `succeeded in attempt ${task.failures + 1}` : "";
}
