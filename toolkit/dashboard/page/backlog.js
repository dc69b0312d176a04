/**
 * Shows the events that are waiting in queues and outboxes.
 *
 * @module
 */

import { formatAge, formatCount } from "./format.js";
import { html } from "./preact.js";
import { QueueTable, WaitingEventList } from "./queues.js";
import { Table } from "./table.js";

/** @import { State } from "./state.js" */

/** @param {{ state: State }} props */
export function Backlog({ state: { backlog, time } }) {
  const ageOf = (/** @type {number | undefined} */ oldest) =>
    oldest === undefined ? "–" : formatAge((time - oldest) / 1_000);
  const { queues = [], scheduled = [], outboxes = [], left: leftover, isPartial } = backlog ?? {};
  const lanes = outboxes.flatMap(({ name, lanes }) => lanes.map((lane) => ({ name, ...lane })));
  const notes = [
    ...scheduled.map(({ topic, count: events }) => `${topic} has ${formatCount(events, "event")} for later.`),
    ...leftover?.queues.map(({ topic, queue, waiting }) =>
      `${leftover.path} still has ${formatCount(waiting, "event")} of ${topic} for ${queue}.`
    ) ?? [],
  ];
  return html`
    <section class="panel queues">
      <header><h2>Queues</h2></header>
      ${backlog === undefined
        ? html`<p class="empty">Looking for queues…</p>`
        : backlog === null
        ? html`<p class="empty">The broker does not show them. <code>muon events</code> says why.</p>`
        : queues.length === 0
        ? !isPartial && html`<p class="empty">No topic has a queue.</p>`
        : html`<${QueueTable} queues=${queues} now=${time} />`}
      ${isPartial && html`
        <p class="empty broken">A broker or a node does not show its events. <code>muon events</code> says why.</p>
      `}
      ${notes.map((note) => html`<p class="empty" key=${note}>${note}</p>`)}
    </section>
    <${WaitingEventList} queues=${queues} now=${time} />
    ${outboxes.length > 0 && html`
      <section class="panel">
        <header><h2>Outboxes</h2></header>
        ${lanes.length > 0 && html`
          <${Table} columns=${[
            "Outbox",
            "For broker",
            ["Waiting", "number"],
            ["Oldest", "number"],
            ["For later", "number wide"],
          ]}>
            ${lanes.map(({ name, broker, waiting, oldest, scheduled }) =>
              html`
                <tr key=${`${name} ${broker}`}>
                  <td><b>${name}</b></td>
                  <td>${broker}</td>
                  <td class="number">${waiting}</td>
                  <td class="number">${ageOf(oldest)}</td>
                  <td class="number wide">${scheduled}</td>
                </tr>
              `
            )}
          <//>
        `}
        ${outboxes.filter(({ refused, problem }) => refused > 0 || problem !== undefined).map((
          { name, refused, problem },
        ) =>
          html`
            <p class="empty broken" key=${name}>${name}: ${problem ??
              `${formatCount(refused, "event")} cannot be published`}</p>
          `
        )}
      </section>
    `}
  `;
}
