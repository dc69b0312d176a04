/**
 * Shows the delayed events. They are not polled but read on request, because a search may scan every outbox.
 *
 * @module
 */

import { requestJson } from "./asked.js";
import { formatAge } from "./format.js";
import { html, useEffect, useState } from "./preact.js";
import { Table } from "./table.js";

/** @import { LaterList, ListedDelayedEvent } from "../../../runtime/model/event.ts" */

/** The most events that the server lists. */
const MAX_LISTED_EVENTS = 20;

/** @param {{ now: number }} props */
export function DelayedEvents({ now }) {
  const [query, setQuery] = useState(new URLSearchParams());
  const [delayedEventList, setDelayedEventList] = useState(/** @type {LaterList | undefined} */ (undefined));
  useEffect(() => {
    let isCurrent = true;
    requestJson(`-/later?${query}`).then(({ value, error }) => {
      if (isCurrent) {
        setDelayedEventList(
          error === undefined ? /** @type {LaterList} */ (value) : { events: [], problems: [error] },
        );
      }
    });
    return () => isCurrent = false;
  }, [query]);
  const findEvents = (/** @type {SubmitEvent & { target: HTMLFormElement }} */ event) => {
    event.preventDefault();
    const fields = Array.from(new FormData(event.target), ([name, value]) => [name, String(value).trim()]);
    setQuery(new URLSearchParams(fields.filter(([, value]) => value !== "")));
  };
  const { events = [], problems = [] } = delayedEventList ?? {};
  return html`
    <form class="panel later" onSubmit=${findEvents}>
        <header class="filters">
          <h2>Events for later</h2>
          <input type="search" name="id" aria-label="Id of the event" placeholder="Id" />
          <input type="search" name="topic" aria-label="Topic of the event" placeholder="Topic" />
          <button>Find</button>
        </header>
      ${problems.map((problem) => html`<p class="empty broken" role="alert">${problem}</p>`)}
      ${events.length === 0
        ? html`<p class="empty">${
          delayedEventList === undefined ? "Searching…" : "No event for later was found."
        }</p>`
        : html`
          <${Table} class="letters" columns=${[
            "Due",
            "Topic",
            "Id",
            ["Kept in", "wide"],
            ["Event", "wide"],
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
  const [progressText, setProgressText] = useState("");
  const [error, setError] = useState("");
  const deliverNow = async () => {
    setProgressText("Sending…");
    const result = await requestJson("-/deliver", { topic, id });
    setProgressText(result.error === undefined ? "On its way" : "");
    setError(result.error ?? "");
  };
  const dueText = at > now && progressText === "" ? `in ${formatAge((at - now) / 1_000)}` : "now";
  return html`
    <tr>
      <td class="time" title=${new Date(at).toISOString()}>${dueText}</td>
      <td class="topic">${topic}</td>
      <td class="topic">${id}</td>
      <td class="wide">${keptIn}</td>
      <td class="wide signature">${event}</td>
      <td>
        ${progressText || html`<button type="button" onClick=${deliverNow}>Deliver now</button>`}
        ${error !== "" && html`<p class="broken" role="alert">${error}</p>`}
      </td>
    </tr>
  `;
}
