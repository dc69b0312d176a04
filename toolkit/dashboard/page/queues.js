/**
 * Shows the queues, pauses and purges them, and lists the events that wait in one of them, to run or delete one.
 *
 * @module
 */

import { linkTo, queryOf, readAddress } from "./address.js";
import { requestJson, useRequest } from "./asked.js";
import { ActionButton, ConfirmPrompt } from "./buttons.js";
import { formatAge, formatCount } from "./format.js";
import { Pager } from "./pager.js";
import { html, useEffect, useRef, useState } from "./preact.js";
import { reveal } from "./reveal.js";
import { stateTag } from "./run.js";
import { FoldedText, Table, withWrapPoints } from "./table.js";

/** @import { PositionedEvents } from "../../../runtime/events/queue_operator.ts" */
/** @import { ListedQueue } from "../../../runtime/base/model/event.ts" */
/** @typedef {{ topic: string, queue: string }} QueueName */
/**
 * @typedef {object} Outcome What the last action on a queue has done.
 * @property {string} [text]
 * @property {string} [error]
 * @property {(queues: readonly ListedQueue[]) => boolean} [holds] Whether the text is still true.
 */

/** @param {{ queues: readonly ListedQueue[], now: number }} props */
export function QueueTable({ queues, now }) {
  const [purge, setPurge] = useState(/** @type {QueueName & { count?: number } | undefined} */ (undefined));
  const [outcome, setOutcome] = useState(/** @type {Outcome} */ ({}));
  /** @type {(action: string, body: QueueName, describe: (value: any) => Outcome) => Promise<any>} */
  const send = async (action, body, describe) => {
    const { value, error } = await requestJson("-/queue", { ...body, action });
    setOutcome(value ? describe(value) : { error });
    return value;
  };
  const setPaused = (/** @type {QueueName} */ name, /** @type {boolean} */ isPaused) =>
    send(isPaused ? "pause" : "resume", name, ({ retention = "" }) => ({
      text: `${isPaused ? "Paused" : "Resumed"} ${queueText(name)}. ${retention}`,
      // The queues of this moment are older than the action, so only later ones can show that somebody has undone it.
      holds: (latest) => latest === queues || Boolean(findQueue(latest, name)?.paused) === isPaused,
    }));
  const askToPurge = async (/** @type {QueueName} */ name) => {
    setPurge(undefined);
    const plan = await send("planPurge", name, () => ({}));
    setPurge(plan && { ...name, ...plan });
  };
  const confirmPurge = async (/** @type {QueueName} */ plan) => {
    await send(
      "purge",
      plan,
      ({ events }) => ({ text: `Deleted ${formatCount(events, "event")} of ${queueText(plan)}.` }),
    );
    setPurge(undefined);
  };
  return html`
    <${Table} columns=${[
      "Topic",
      "Queue",
      ["Members", "number wide"],
      ["Waiting", "number"],
      ["Oldest", "number wide"],
      [html`<span class="hidden">Actions</span>`],
    ]}>
      ${queues.map(({ topic, queue, members, waiting, oldest, paused }) =>
        html`
          <tr key=${`${topic} ${queue}`}>
            <td class="topic"><b>${withWrapPoints(topic)}</b></td>
            <td>${queue || "–"}${paused && " "}${paused && stateTag({ state: "paused" })}</td>
            <td class=${`number wide ${members === 0 && waiting > 0 ? "broken" : ""}`}>${members}</td>
            <td class="number">
              ${queue === "" ? waiting : html`
                <a href=${linkTo(["events"], { queue, of: topic })} title="List them"
                  onClick=${revealWaitingEvents}>${waiting}</a>
              `}
            </td>
            <td class="number wide">${oldest === undefined ? "–" : formatAge((now - oldest) / 1_000)}</td>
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
    ${outcome.text && outcome.holds?.(queues) !== false &&
      html`<p class="empty" role="status">${outcome.text}</p>`}
    ${outcome.error && html`<p class="empty broken" role="alert">${outcome.error}</p>`}
  `;
}

/** @typedef {{ id: string, position: string }} EventName */

/**
 * The events of the queue that the address names.
 *
 * @param {{ queues: readonly ListedQueue[], now: number }} props
 */
export function WaitingEventList({ queues, now }) {
  const { queue, of: topic, after } = readAddress().filters;
  if (!queue || !topic) return null;
  // The key ends an open question when the address names other events.
  return html`<${WaitingEventPanel} key=${queryOf({ topic, queue, after })} ...${{
    topic,
    queue,
    after,
    now,
    total: findQueue(queues, { topic, queue })?.waiting,
  }} />`;
}

/** @param {QueueName & { after?: string, now: number, total?: number }} props */
function WaitingEventPanel({ topic, queue, after, now, total }) {
  /** @type {{ value?: PositionedEvents, error?: string, refresh: () => void }} */
  const { value: page, error, refresh } = useRequest(`-/waiting${queryOf({ topic, queue, after })}`);
  const [toDelete, setToDelete] = useState(/** @type {EventName | undefined} */ (undefined));
  const [outcome, setOutcome] = useState(/** @type {{ text?: string, error?: string }} */ ({}));
  const headingRef = useRef(/** @type {HTMLElement | null} */ (null));
  // Scroll again when the events have come, because the page was too short for it before.
  useEffect(revealWaitingEvents, [page === undefined]);
  useEffect(() => headingRef.current?.focus({ preventScroll: true }), []);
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
      ${page === undefined && error === undefined && html`<p class="empty">Looking for events…</p>`}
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
      <${Pager} name="after" label="Next" next=${page?.next}>
        ${page && total !== undefined &&
          `${page.events.length} of ${formatCount(Math.max(total, page.events.length), "event")}`}
      <//>
    </section>
  `;
}

function revealWaitingEvents() {
  reveal(document.querySelector(".waiting"));
}

/**
 * @param {readonly ListedQueue[]} queues
 * @param {QueueName} name
 */
function findQueue(queues, name) {
  return queues.find(({ topic, queue }) => topic === name.topic && queue === name.queue);
}

/** @param {QueueName} name */
function queueText({ topic, queue }) {
  return `the queue ${queue} of ${topic}`;
}
