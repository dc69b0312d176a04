/**
 * The Events page: topics, queues, dead letters and delayed events.
 *
 * @module
 */

import { Backlog } from "./backlog.js";
import { formatNumber, formatTime } from "./format.js";
import { DelayedEvents } from "./later.js";
import { html, useState } from "./preact.js";
import { withoutPrefix } from "./state.js";
import { Table } from "./table.js";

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
                    ${handlers.some(({ queue }) => queue !== "") && html`
                      <small> queue ${[...new Set(handlers.map(({ queue }) => queue).filter(Boolean))].join(
                        ", ",
                      )}</small>
                    `}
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
    <${DeadLetters} state=${state} />
    <${DelayedEvents} now=${state.time} />
  `;
}

/**
 * Lets a name or a JSON text wrap after its punctuation, instead of within a word.
 *
 * @param {string} text
 */
function withWrapPoints(text) {
  return text.split(/(?<=[.,]|":)/).map((part) => html`${part}<wbr />`);
}

/**
 * Returns the most specific ID of a dead letter. Several dead letters may hold the same event, and several events may
 * share an `id`.
 */
const deadLetterIdOf = (/** @type {{ id: string, uniqueId?: string, letterId?: string }} */ letter) =>
  letter.letterId ?? letter.uniqueId ?? letter.id;

/**
 * Returns a key for a dead letter. It includes the time, because an event that fails again becomes a new dead letter
 * with the same ID.
 */
const deadLetterKeyOf = (/** @type {{ id: string, time: number }} */ letter) =>
  `${deadLetterIdOf(letter)} ${letter.time}`;

/** @param {{ state: State }} props */
function DeadLetters({ state: { letters } }) {
  const [error, setError] = useState("");
  const [redeliveredKeys, setRedeliveredKeys] = useState(/** @type {ReadonlySet<string>} */ (new Set()));
  const redeliver = async (/** @type {string} */ id) => {
    const keys = (letters ?? []).filter((letter) => id === "all" || deadLetterIdOf(letter) === id).map(
      deadLetterKeyOf,
    );
    setRedeliveredKeys((before) => new Set([...before, ...keys]));
    const headers = { "content-type": "application/json" };
    const response = await fetch("-/redrive", { method: "POST", headers, body: JSON.stringify({ id }) })
      .catch(() => undefined);
    if (!response?.ok) {
      setRedeliveredKeys((before) => new Set([...before].filter((key) => !keys.includes(key))));
    }
    setError(
      response === undefined
        ? "muon web does not respond"
        : response.ok
        ? ""
        : (await response.json()).detail,
    );
  };
  const remainingLetters = letters?.filter((letter) => !redeliveredKeys.has(deadLetterKeyOf(letter))) ?? [];
  return html`
    <section class="panel">
      <header>
        <h2>Dead letters</h2>
        ${remainingLetters.length > 1 &&
          html`<button type="button" onClick=${() => redeliver("all")}>Deliver all again</button>`}
      </header>
      ${error !== "" && html`<p class="empty broken" role="alert">${error}</p>`}
      ${letters === null
        ? html`
          <p
            class="empty">The broker or a node does not show them. <code>muon events</code> says why.</p>
        `
        : remainingLetters.length === 0
        ? html`<p class="empty">None. Events that no handler can process appear here.</p>`
        : html`
          <${Table} class="letters" columns=${[
            "Time",
            "Topic",
            ["Queue", "wide"],
            "Why",
            ["Event", "wide"],
            [html`<span class="hidden">Actions</span>`],
          ]}>
            ${remainingLetters.map(({ time, topic, queue, reason, event, ...ids }) =>
              html`
                <tr key=${`${deadLetterIdOf(ids)} ${queue} ${time}`}>
                  <td class="time">${formatTime(time)}</td>
                  <td class="topic">${topic}</td>
                  <td class="wide topic">${queue}</td>
                  <td class="broken">${reason}</td>
                  <td class="wide signature">${withWrapPoints(event)}</td>
                  <td><button type="button" onClick=${() =>
                    redeliver(deadLetterIdOf(ids))}>Deliver again</button></td>
                </tr>
              `
            )}
          <//>
        `}
    </section>
  `;
}
