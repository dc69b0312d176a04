/**
 * Topics of events, and dead letters.
 *
 * @module
 */

import { Backlog } from "./backlog.js";
import { clock, number } from "./format.js";
import { Later } from "./later.js";
import { html, useState } from "./preact.js";
import { withoutPrefix } from "./state.js";
import { Table } from "./table.js";

/** @import { State } from "./state.js" */

/** @param {{ state: State }} props */
export function Events({ state }) {
  const { topics } = state;
  const links = (/** @type {readonly string[]} */ names) =>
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
                  <td class="topic"><b>${breakable(topic)}</b></td>
                  <td class="wide">${publishers.length === 0 ? "no service yet" : links(publishers)}</td>
                  <td>
                    ${handlers.length === 0 ? "no service" : links(handlers.map(({ service }) => service))}
                    ${handlers.some(({ queue }) => queue !== "") && html`
                      <small> queue ${[...new Set(handlers.map(({ queue }) => queue).filter(Boolean))].join(
                        ", ",
                      )}</small>
                    `}
                  </td>
                  <td class="number">${number(rate)}/s</td>
                  <td class=${`number ${errors > 0 ? "broken" : ""}`}>${number(errors)}/s</td>
                  <td class="wide signature">${type}</td>
                </tr>
              `
            )}
          <//>
        `}
    </section>
    <${Backlog} state=${state} />
    <${Letters} state=${state} />
    <${Later} now=${state.time} />
  `;
}

/** Lets a name or JSON wrap after its punctuation, instead of within a word. @param {string} text */
function breakable(text) {
  return text.split(/(?<=[.,]|":)/).map((part) => html`${part}<wbr />`);
}

/** Several letters may share an event, and several events an id. Nodes of earlier releases know fewer ids. */
const idOf = (/** @type {{ id: string, uniqueId?: string, letterId?: string }} */ letter) =>
  letter.letterId ?? letter.uniqueId ?? letter.id;

/** An event that fails again is a new dead letter with the same id. */
const keyOf = (/** @type {{ id: string, time: number }} */ letter) => `${idOf(letter)} ${letter.time}`;

/** @param {{ state: State }} props */
function Letters({ state: { letters } }) {
  const [error, setError] = useState("");
  const [sent, setSent] = useState(/** @type {ReadonlySet<string>} */ (new Set()));
  const again = async (/** @type {string} */ id) => {
    const keys = (letters ?? []).filter((letter) => id === "all" || idOf(letter) === id).map(keyOf);
    setSent((before) => new Set([...before, ...keys]));
    const headers = { "content-type": "application/json" };
    const response = await fetch("-/redrive", { method: "POST", headers, body: JSON.stringify({ id }) })
      .catch(() => undefined);
    if (!response?.ok) setSent((before) => new Set([...before].filter((key) => !keys.includes(key))));
    setError(
      response === undefined
        ? "muon web does not respond"
        : response.ok
        ? ""
        : (await response.json()).detail,
    );
  };
  const left = letters?.filter((letter) => !sent.has(keyOf(letter))) ?? [];
  return html`
    <section class="panel">
      <header>
        <h2>Dead letters</h2>
        ${left.length > 1 &&
          html`<button type="button" onClick=${() => again("all")}>Deliver all again</button>`}
      </header>
      ${error !== "" && html`<p class="empty broken" role="alert">${error}</p>`}
      ${letters === null
        ? html`
          <p
            class="empty">The broker or a node does not show them. <code>muon events</code> says why.</p>
        `
        : left.length === 0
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
            ${left.map(({ time, topic, queue, reason, event, ...ids }) =>
              html`
                <tr key=${`${idOf(ids)} ${queue} ${time}`}>
                  <td class="time">${clock(time)}</td>
                  <td class="topic">${topic}</td>
                  <td class="wide topic">${queue}</td>
                  <td class="broken">${reason}</td>
                  <td class="wide signature">${breakable(event)}</td>
                  <td><button type="button" onClick=${() => again(idOf(ids))}>Deliver again</button></td>
                </tr>
              `
            )}
          <//>
        `}
    </section>
  `;
}
