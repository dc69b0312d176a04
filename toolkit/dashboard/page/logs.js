/**
 * Shows the log lines of all nodes.
 *
 * @module
 */

import { linkTo, queryOf, useFilters } from "./address.js";
import { useRequest } from "./asked.js";
import { SelectFilter, ServiceFilter, TextFilter } from "./filters.js";
import { formatCount, formatTime, traceIdIn } from "./format.js";
import { Pager } from "./pager.js";
import { html } from "./preact.js";
import { withoutPrefix } from "./state.js";
import { FoldedText, Table } from "./table.js";

/** @import { Filters } from "./address.js" */
/** @import { Line, LogPage } from "../internal/model.ts" */
/** @import { State } from "./state.js" */

/** The pause between two polls, in ms. It is longer for a trace, for which the server asks the nodes. */
const POLL_INTERVAL = { stored: 1_000, trace: 3_000 };
const LEVELS = [["", "all levels"], ["info", "info"], ["warn", "warn"], ["error", "error"]];

/**
 * A hook that returns a page of the log lines that match the filters `words`, `level`, `service` and `before`.
 *
 * @param {Filters} filters
 * @returns {{ value?: LogPage, error?: string }}
 */
export function useLogLines(filters) {
  return useRequest(`-/lines${queryOf(filters)}`, {
    interval: POLL_INTERVAL[traceIdIn(filters.words ?? "") ? "trace" : "stored"],
  });
}

/** @param {{ state: State }} props */
export function Logs({ state }) {
  const [filters, setFilters] = useFilters();
  const controls = {
    filters,
    onChange: (/** @type {Filters} */ changes) => setFilters({ ...changes, before: "" }),
  };
  const { value: page, error } = useLogLines(filters);
  const { lines = [], count = 0, next } = page ?? {};
  const emptyText = page === undefined
    ? error ?? "Looking for lines…"
    : queryOf(filters) === ""
    ? "No node has logged anything yet."
    : "None of the latest 1,000 lines of each service fits.";
  return html`
    <section class="panel">
      <header class="filters">
        <${TextFilter} name="words" label="Words in the lines" hint="Words, a service or a trace id" ...${controls} />
        <${SelectFilter} name="level" label="Least level" options=${LEVELS} ...${controls} />
        <${ServiceFilter} state=${state} ...${controls} />
      </header>
      ${state.services.some(({ name, isGone }) => isGone && name === filters.service) && html`
        <p class="empty">
          ${filters.service} has no node. Its last lines may be missing here: see the output of its process.
        </p>
      `}
      ${lines.length === 0
        ? html`<p class="empty">${emptyText}</p>`
        : html`<${LogTable} state=${state} lines=${lines} />`}
      <${Pager} name="before" label="Older" next=${next}>
        ${lines.length} of ${formatCount(count, "line")}, among the latest 1,000 of each service
      <//>
    </section>
  `;
}

/** @param {{ state: State, lines: readonly Line[] }} props */
export function LogTable({ state, lines }) {
  return html`
    <${Table} class="log pauses" columns=${["Time", "Level", "Service", ["Node", "wide"], [
      "Trace",
      "trace-id",
    ], "Message"]}>
      ${lines.map(({ id, time, level, service, node, message, fields, trace }) =>
        html`
          <tr key=${id}>
            <td class="time">${formatTime(time)}</td>
            <td class=${level === "error" ? "broken" : ""}>${level}</td>
            <td>${withoutPrefix(state, service)}</td>
            <td class="wide">${node}</td>
            <td class="trace-id">${trace}</td>
            <td>
              ${trace === undefined ? message : html`<a href=${linkTo(["calls", trace])}>${message}</a>`}
              <${FoldedText} text=${fields} summary=${innermostCauseIn(fields)} />
            </td>
          </tr>
        `
      )}
    <//>
  `;
}

/**
 * Returns the message of the innermost cause, if the fields of a line include an error.
 *
 * @param {string} fields
 */
function innermostCauseIn(fields) {
  return [...fields.matchAll(/^error(?:\.cause)*\.message=(.+)/gm)].at(-1)?.[1];
}
