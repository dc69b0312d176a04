/**
 * Shows the queues, pauses and purges them, and lists the events that wait in one of them, to run or delete one.
 *
 * @module
 */

import { linkTo, queryOf, readAddress } from "./address.js";
import { requestJson, useRequest } from "./asked.js";
import { ActionButton, ConfirmPrompt } from "./buttons.js";
import { formatAge, formatCount, formatNumber } from "./format.js";
import { Pager } from "./pager.js";
import { html, useRef, useState } from "./preact.js";
import { stateTag } from "./run.js";
import { FoldedText, Table } from "./table.js";

/** @import { PositionedEvents } from "../../../runtime/events/queue_operator.ts" */
/** @import { ListedQueue } from "../../../runtime/base/model/event.ts" */
/** @typedef {{ topic: string, queue: string }} QueueName */

/** @param {{ queues: readonly ListedQueue[], now: number }} props */
export function QueueTable({ queues, now }) {
  const [purge, setPurge] = useState(/** @type {QueueName & { count?: number } | undefined} */ (undefined));
  const [outcome, setOutcome] = useState(/** @type {{ text?: string, error?: string }} */ ({}));
  /** @type {(action: string, body: QueueName, describe: (value: any) => string) => Promise<any>} */
  const send = async (action, body, describe) => {
    const { value, error } = await requestJson("-/queue", { ...body, action });
    setOutcome({ text: value && describe(value), error });
    return value;
  };
  const setPaused = (/** @type {QueueName} */ name, /** @type {boolean} */ isPaused) =>
    send(
      isPaused ? "pause" : "resume",
      name,
      ({ retention = "" }) => `${isPaused ? "Paused" : "Resumed"} ${queueText(name)}. ${retention}`,
    );
  const askToPurge = async (/** @type {QueueName} */ name) => {
    setPurge(undefined);
    const plan = await send("planPurge", name, () => "");
    setPurge(plan && { ...name, ...plan });
  };
  const confirmPurge = async (/** @type {QueueName} */ plan) => {
    await send(
      "purge",
      plan,
      ({ events }) => `Deleted ${formatCount(events, "event")} of ${queueText(plan)}.`,
    );
    setPurge(undefined);
  };
  return html`
    <${Table} columns=${[
      "Topic",
      "Queue",
      ["Members", "number"],
      ["Waiting", "number"],
      ["Oldest", "number"],
      [html`<span class="hidden">Actions</span>`],
    ]}>
      ${queues.map(({ topic, queue, members, waiting, oldest, paused }) =>
        html`
          <tr key=${`${topic} ${queue}`}>
            <td><b>${topic}</b></td>
            <td>${queue || "–"}${paused && " "}${paused && stateTag({ state: "paused" })}</td>
            <td class=${`number ${members === 0 && waiting > 0 ? "broken" : ""}`}>${members}</td>
            <td class="number">
              ${queue === "" ? formatNumber(waiting) : html`
                <a href=${linkTo(["events"], { queue, of: topic })} title="List them">${formatNumber(
                  waiting,
                )}</a>
              `}
            </td>
            <td class="number">${oldest === undefined ? "–" : formatAge((now - oldest) / 1_000)}</td>
            <td class="queue-actions">
              ${queue !== "" && html`
                <${ActionButton} action=${() => setPaused({ topic, queue }, !paused)}>${paused
                  ? "Resume"
                  : "Pause"}<//>
                <${ActionButton} action=${() => askToPurge({ topic, queue })}>Purge…<//>
              `}
            </td>
          </tr>
        `
      )}
    <//>
    ${purge && html`
      <${ConfirmPrompt} yes="Yes, delete them" onYes=${() => confirmPurge(purge)} onNo=${() =>
        setPurge(undefined)}>
        ${`This will delete ${formatCount(purge.count ?? 0, "event")} of ${
          queueText(purge)
        }, except those that a handler has now.`}
      <//>
    `}
    ${outcome.text && html`<p class="empty" role="status">${outcome.text}</p>`}
    ${outcome.error && html`<p class="empty broken" role="alert">${outcome.error}</p>`}
  `;
}

/** @typedef {{ id: string, position: string }} EventName */

/**
 * The events of the queue that the address names.
 *
 * @param {{ now: number }} props
 */
export function WaitingEventList({ now }) {
  const { queue, of: topic, after } = readAddress().filters;
  if (!queue || !topic) return null;
  // The key ends an open question when the address names other events.
  return html`<${WaitingEventPanel} key=${queryOf({ topic, queue, after })} ...${{
    topic,
    queue,
    after,
    now,
  }} />`;
}

/** @param {QueueName & { after?: string, now: number }} props */
function WaitingEventPanel({ topic, queue, after, now }) {
  /** @type {{ value?: PositionedEvents, error?: string, refresh: () => void }} */
  const { value: page, error, refresh } = useRequest(`-/waiting${queryOf({ topic, queue, after })}`);
  const [toDelete, setToDelete] = useState(/** @type {EventName | undefined} */ (undefined));
  const [outcome, setOutcome] = useState(/** @type {{ text?: string, error?: string }} */ ({}));
  const headingRef = useRef(/** @type {HTMLElement | null} */ (null));
  // Move the focus to the heading, because the button that has it disappears.
  const endAction = () => {
    setToDelete(undefined);
    headingRef.current?.focus();
  };
  const change = async (/** @type {"run" | "delete"} */ action, /** @type {EventName} */ event) => {
    const { value, error } = await requestJson("-/queue", { topic, queue, action, ...event });
    const text = action === "run" ? `The event ${event.id} is next.` : `Deleted the event ${event.id}.`;
    setOutcome({ text: value && text, error });
    endAction();
    refresh();
  };
  const dueText = (/** @type {number} */ due) =>
    `${due > now ? "in" : "for"} ${formatAge(Math.abs(due - now) / 1_000)}`;
  return html`
    <section class="panel waiting">
      <header><h2 tabindex="-1" ref=${headingRef}>Events in ${queueText({
        topic,
        queue,
      })}</h2><a href="#/events">Close</a></header>
      ${toDelete && html`
        <${ConfirmPrompt} key=${toDelete.position} yes="Yes, delete it" onYes=${() =>
          change("delete", toDelete)} onNo=${endAction}>
          ${`This will delete the event ${toDelete.id} of ${queueText({ topic, queue })}.`}
        <//>
      `}
      ${outcome.text && html`<p class="empty" role="status">${outcome.text}</p>`}
      ${[outcome.error, error].map((text) => text && html`<p class="empty broken" role="alert">${text}</p>`)}
      ${page?.events.length === 0 && html`<p class="empty">None.</p>`}
      ${Boolean(page?.events.length) && html`
        <${Table} class="letters pauses" columns=${["State", "Due", "Last error", "Event", [
          html`<span class="hidden">Actions</span>`,
        ]]}>
          ${page?.events.map(({ id, position, state, attempts, due, lastError, event }) =>
            html`
              <tr key=${position}>
                <td class="time">${state}<small>${formatCount(attempts, "attempt")}</small></td>
                <td class="time">${due === undefined ? "–" : dueText(due)}</td>
                <td class="broken">${lastError}</td>
                <td class="event signature"><${FoldedText} text=${event} /><small>id ${id}</small></td>
                <td class="queue-actions">
                  <${ActionButton} disabled=${state === "running" ||
                    state === "blocked"} aria-label=${`Run now: ${id}`}
                    action=${() => change("run", { id, position })}>Run now<//>
                  <${ActionButton} disabled=${state === "running"} aria-label=${`Delete: ${id}`}
                    action=${() => setToDelete({ id, position })}>Delete…<//>
                </td>
              </tr>
            `
          )}
        <//>
      `}
      <${Pager} name="after" label="Next" next=${page?.next} />
    </section>
  `;
}

/** @param {QueueName} name */
function queueText({ topic, queue }) {
  return `the queue ${queue} of ${topic}`;
}
