/**
 * Log lines of all nodes.
 *
 * @module
 */

import { useHeld } from "./calls.js";
import { clock } from "./format.js";
import { html, useState } from "./preact.js";
import { withoutPrefix } from "./state.js";
import { Table } from "./table.js";

/** @import { Line } from "../model.ts" */
/** @import { State } from "./state.js" */

/** Lines on the page. */
const SHOWN = 200;
const LEVELS = ["debug", "info", "warn", "error"];

/** @param {{ state: State }} props */
export function Logs({ state }) {
  const [words, setWords] = useState("");
  const [level, setLevel] = useState("debug");
  const [service, setService] = useState("");
  const wanted = words.toLowerCase().split(/\s+/).filter(Boolean);
  const lines = state.lines.filter((line) => {
    const text = `${line.message} ${line.fields} ${line.node}`.toLowerCase();
    return LEVELS.indexOf(line.level) >= LEVELS.indexOf(level) &&
      (service === "" || line.service === service) &&
      wanted.every((word) => text.includes(word));
  });
  const { held, hold } = useHeld(lines.slice(-SHOWN).reverse(), `${words} ${level} ${service}`);
  const value = (/** @type {(value: string) => void} */ set) => (/** @type {any} */ event) =>
    set(event.target.value);
  return html`
    <section class="panel" ...${hold}>
      <header class="filters">
        <input type="search" aria-label="Words in the lines" placeholder="Filter" value=${words} onInput=${value(
          setWords,
        )} />
        <select aria-label="Least level" value=${level} onChange=${value(setLevel)}>
          ${LEVELS.map((each) =>
            html`<option key=${each} value=${each}>${each === "debug" ? "all levels" : each}</option>`
          )}
        </select>
        <${ServiceFilter} state=${state} value=${service} onChange=${setService} />
      </header>
      ${held.length === 0
        ? html`<p class="empty">${
          state.lines.length === 0 ? "No node has logged anything yet." : "No line fits."
        }</p>`
        : html`<${LogTable} state=${state} lines=${held} />`}
    </section>
  `;
}

/** @param {{ state: State, lines: readonly Line[] }} props */
export function LogTable({ state, lines }) {
  // A key must not change when newer lines arrive, or opened fields would close.
  const names = lines.map(({ time, node }) => `${time} ${node}`);
  const keys = names.map((name, at) => `${name} ${at - names.indexOf(name)}`);
  return html`
    <${Table} class="log" columns=${["Time", "Level", "Service", ["Node", "wide"], "Message"]}>
      ${lines.map(({ time, level, service, node, message, fields, trace }, at) =>
        html`
          <tr key=${keys[at]}>
            <td class="time">${clock(time)}</td>
            <td class=${level === "error" ? "broken" : ""}>${level}</td>
            <td>${withoutPrefix(state, service)}</td>
            <td class="wide">${node}</td>
            <td>
              ${trace !== undefined && state.traces.has(trace)
                ? html`<a href=${`#/calls/${trace}`}>${message}</a>`
                : message}
              <${Fields} fields=${fields} />
            </td>
          </tr>
        `
      )}
    <//>
  `;
}

/** Most characters of fields that are shown without a click. */
const SHORT_FIELDS = 80;

/**
 * The fields of a line. Long fields are folded into one row, which shows the deepest cause if they have an error.
 *
 * @param {{ fields: string }} props
 */
function Fields({ fields }) {
  if (fields.length <= SHORT_FIELDS) return html`<span> ${fields}</span>`;
  const reason = [...fields.matchAll(/^error(?:\.cause)*\.message=(.+)/gm)].at(-1)?.[1];
  return html`
    <details>
      <summary>${reason ?? fields}</summary>
      <pre>${fields}</pre>
    </details>
  `;
}

/**
 * Chooses one service or all. A chosen service stays in the list while it has no node.
 *
 * @param {{ state: State, value: string, onChange: (service: string) => void }} props
 */
export function ServiceFilter({ state, value, onChange }) {
  const names = new Set([...state.services.map(({ name }) => name), ...value === "" ? [] : [value]]);
  return html`
    <select aria-label="Service" value=${value} onChange=${(/** @type {any} */ event) =>
      onChange(event.target.value)}>
      <option value="">all services</option>
      ${Array.from(names, (name) => html`<option key=${name}>${name}</option>`)}
    </select>
  `;
}
