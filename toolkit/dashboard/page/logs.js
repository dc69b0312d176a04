/**
 * Shows the log lines of all nodes.
 *
 * @module
 */

import { useFreezeOnHover } from "./calls.js";
import { formatTime } from "./format.js";
import { html, useState } from "./preact.js";
import { withoutPrefix } from "./state.js";
import { Table } from "./table.js";

/** @import { Line } from "../model.ts" */
/** @import { State } from "./state.js" */

/** The most log lines that the page shows. */
const MAX_SHOWN_LINES = 200;
const LEVELS = ["debug", "info", "warn", "error"];

/** @param {{ state: State }} props */
export function Logs({ state }) {
  const [searchText, setSearchText] = useState("");
  const [level, setLevel] = useState("debug");
  const [service, setService] = useState("");
  const searchWords = searchText.toLowerCase().split(/\s+/).filter(Boolean);
  const lines = state.lines.filter((line) => {
    const searchableText = `${line.message} ${line.fields} ${line.node}`.toLowerCase();
    return LEVELS.indexOf(line.level) >= LEVELS.indexOf(level) &&
      (service === "" || line.service === service) &&
      searchWords.every((word) => searchableText.includes(word));
  });
  const { held, hold } = useFreezeOnHover(
    lines.slice(-MAX_SHOWN_LINES).reverse(),
    `${searchText} ${level} ${service}`,
  );
  const inputHandlerFor = (/** @type {(value: string) => void} */ set) => (/** @type {any} */ event) =>
    set(event.target.value);
  return html`
    <section class="panel" ...${hold}>
      <header class="filters">
        <input type="search" aria-label="Words in the lines" placeholder="Filter" value=${searchText} onInput=${inputHandlerFor(
          setSearchText,
        )} />
        <select aria-label="Least level" value=${level} onChange=${inputHandlerFor(setLevel)}>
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
  // A row's key must not change when newer lines arrive. Otherwise the fields that the user has expanded would
  // collapse.
  const lineKeys = lines.map(({ time, node }) => `${time} ${node}`);
  const keys = lineKeys.map((name, at) => `${name} ${at - lineKeys.indexOf(name)}`);
  return html`
    <${Table} class="log" columns=${["Time", "Level", "Service", ["Node", "wide"], "Message"]}>
      ${lines.map(({ time, level, service, node, message, fields, trace }, at) =>
        html`
          <tr key=${keys[at]}>
            <td class="time">${formatTime(time)}</td>
            <td class=${level === "error" ? "broken" : ""}>${level}</td>
            <td>${withoutPrefix(state, service)}</td>
            <td class="wide">${node}</td>
            <td>
              ${trace !== undefined && state.traces.has(trace)
                ? html`<a href=${`#/calls/${trace}`}>${message}</a>`
                : message}
              <${LogFields} fields=${fields} />
            </td>
          </tr>
        `
      )}
    <//>
  `;
}

/** The fields of a line are collapsed if they have more characters than this. */
const MAX_INLINE_FIELDS_LENGTH = 80;

/**
 * Shows the fields of a log line. Long fields are collapsed into one row. If they include an error, that row shows the
 * error's innermost cause.
 *
 * @param {{ fields: string }} props
 */
function LogFields({ fields }) {
  if (fields.length <= MAX_INLINE_FIELDS_LENGTH) return html`<span> ${fields}</span>`;
  const reason = [...fields.matchAll(/^error(?:\.cause)*\.message=(.+)/gm)].at(-1)?.[1];
  return html`
    <details>
      <summary>${reason ?? fields}</summary>
      <pre>${fields}</pre>
    </details>
  `;
}

/**
 * A drop-down list for choosing one service or all. The selected service stays in the list even while it has no node.
 *
 * @param {{ state: State, value: string, onChange: (service: string) => void }} props
 */
export function ServiceFilter({ state, value, onChange }) {
  const serviceNames = new Set([...state.services.map(({ name }) => name), ...value === "" ? [] : [value]]);
  return html`
    <select aria-label="Service" value=${value} onChange=${(/** @type {any} */ event) =>
      onChange(event.target.value)}>
      <option value="">all services</option>
      ${Array.from(serviceNames, (name) => html`<option key=${name}>${name}</option>`)}
    </select>
  `;
}
