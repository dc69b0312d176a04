/**
 * Shows the delayed events. They are not polled but read on request, because a search may scan every outbox.
 *
 * @module
 */

import { queryOf, useFilters } from "./address.js";
import { useRequest } from "./asked.js";
import { ActionButton, RowAction } from "./buttons.js";
import { formatAge } from "./format.js";
import { html } from "./preact.js";
import { FoldedText, Table } from "./table.js";

/** @import { LaterList, ListedDelayedEvent } from "../../../runtime/base/model/event.ts" */

/** The most events that the server lists. */
const MAX_LISTED_EVENTS = 20;

/** @param {{ now: number }} props */
export function DelayedEvents({ now }) {
  const [{ id, topic }, setFilters] = useFilters();
  /** @type {{ value?: LaterList, error?: string, refresh: () => void }} */
  const { value: delayedEventList, error, refresh } = useRequest(`-/later${queryOf({ id, topic })}`, {
    interval: Infinity,
  });
  const findEvents = (/** @type {SubmitEvent & { target: HTMLFormElement }} */ event) => {
    event.preventDefault();
    setFilters(
      Object.fromEntries(
        Array.from(new FormData(event.target), ([name, value]) => [name, String(value).trim()]),
      ),
    );
    refresh();
  };
  const { events = [], problems = error ? [error] : [] } = delayedEventList ?? {};
  return html`
    <form class="panel later" onSubmit=${findEvents}>
      <header class="filters">
        <h2>Events for later</h2>
        <input type="search" name="id" aria-label="Id of the event" placeholder="Id" defaultValue=${id} />
        <input type="search" name="topic" aria-label="Topic of the event" placeholder="Topic"
          defaultValue=${topic} />
        <${ActionButton}>Find<//>
        </header>
      ${problems.map((problem) => html`<p class="empty broken" role="alert">${problem}</p>`)}
      ${events.length === 0
        ? !error &&
          html`<p class="empty">${
            delayedEventList === undefined ? "Searching…" : "No event for later was found."
          }</p>`
        : html`
          <${Table} class="letters pauses" columns=${[
            "Due",
            "Topic",
            "Id",
            ["Kept in", "wide"],
            "Event",
            [html`<span class="hidden">Actions</span>`],
          ]}>
            ${events.map((delayedEvent) =>
              html`<${DelayedEventRow} key=${
                JSON.stringify(delayedEvent)
              } listed=${delayedEvent} now=${now} />`
            )}
          <//>
        `}
      ${events.length === MAX_LISTED_EVENTS &&
        html`<p class="empty">These are the next ${MAX_LISTED_EVENTS}. Find others by id or topic.</p>`}
    </form>
  `;
}

/** @param {{ listed: ListedDelayedEvent, now: number }} props */
function DelayedEventRow({ listed: { id, topic, at, keptIn, event }, now }) {
  const dueText = at > now ? `in ${formatAge((at - now) / 1_000)}` : "now";
  return html`
    <tr>
      <td class="time" title=${new Date(at).toISOString()}>${dueText}</td>
      <td class="topic">${topic}</td>
      <td class="topic">${id}</td>
      <td class="wide">${keptIn}</td>
      <td class="event signature">
        <${FoldedText} text=${event} />
      </td>
      <td>
        <${RowAction} path="-/deliver" body=${{ topic, id }}>Deliver now<//></td>
    </tr>
  `;
}
