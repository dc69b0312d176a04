/**
 * The Events page: topics, queues, dead letters and delayed events.
 *
 * @module
 */

import { Backlog } from "./backlog.js";
import { DeadLetters } from "./dead_letters.js";
import { formatNumber } from "./format.js";
import { DelayedEvents } from "./later.js";
import { html } from "./preact.js";
import { withoutPrefix } from "./state.js";
import { Table, withWrapPoints } from "./table.js";

/** @import { State } from "./state.js" */

/** @param {{ state: State }} props */
export function Events({ state }) {
  const { topics } = state;
  const renderServiceLinks = (/** @type {readonly string[]} */ names) =>
    names.map((name, at) =>
      html`${at > 0 && ", "}<a href=${`#/services/${name}`}>${withoutPrefix(state, name)}</a>`
    );
  return html`
    <section class="panel">
      <header><h2>Topics</h2></header>
      ${topics.length === 0
        ? html`<p class="empty">No service publishes events or subscribes to them.</p>`
        : html`
          <${Table} columns=${[
            "Topic",
            ["Published by", "wide"],
            "Handled by",
            ["Events", "number"],
            ["Failed", "number"],
            ["An event", "wide"],
          ]}>
            ${topics.map(({ topic, publishers, handlers, rate, errors, type }) =>
              html`
                <tr key=${topic}>
                  <td class="topic"><b>${withWrapPoints(topic)}</b></td>
                  <td class="wide">${publishers.length === 0
                    ? "no service yet"
                    : renderServiceLinks(publishers)}</td>
                  <td>
                    ${handlers.length === 0
                      ? "no service"
                      : renderServiceLinks(handlers.map(({ service }) => service))}
                    ${queueNamesOf(state, topic, handlers)}
                  </td>
                  <td class="number">${formatNumber(rate)}/s</td>
                  <td class=${`number ${errors > 0 ? "broken" : ""}`}>${formatNumber(errors)}/s</td>
                  <td class="wide signature">${type}</td>
                </tr>
              `
            )}
          <//>
        `}
    </section>
    <${Backlog} state=${state} />
    <${DeadLetters} />
    <${DelayedEvents} now=${state.time} />
  `;
}

/**
 * Names the queues that have a subscriber. A service may have several on one topic, which only the backlog lists.
 *
 * @param {State} state
 * @param {string} topic
 * @param {readonly { queue: string }[]} handlers
 */
function queueNamesOf({ backlog }, topic, handlers) {
  const subscribed = backlog?.queues.filter((queue) => queue.topic === topic && queue.members > 0) ?? [];
  const names = [...new Set([...handlers, ...subscribed].map(({ queue }) => queue).filter(Boolean))].sort();
  return names.length > 0 &&
    html`<small> ${names.length > 1 ? "queues" : "queue"} ${names.join(", ")}</small>`;
}
