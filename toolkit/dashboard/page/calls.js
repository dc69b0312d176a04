/**
 * Lists calls, next to the trace of the selected one.
 *
 * @module
 */

import { linkTo, queryOf, useFilters } from "./address.js";
import { useRequest } from "./asked.js";
import { ChoiceFilter, ServiceFilter } from "./filters.js";
import { formatDuration, formatTime } from "./format.js";
import { failureOriginOf } from "./insights.js";
import { Pager } from "./pager.js";
import { html, useRef } from "./preact.js";
import { latestTraces, methodNameOf, withoutPrefix } from "./state.js";
import { Table } from "./table.js";
import { OpenTrace, UnreadNote } from "./trace.js";
import { colourClassOf, endTimeOf, waterfallRowsOf } from "./waterfall.js";

/** @import { CallPage, Trace } from "../internal/model.ts" */
/** @import { Filters } from "./address.js" */
/** @import { State } from "./state.js" */
/** @import { Row } from "./waterfall.js" */

const CALLS_PER_PAGE = 40;
const ORDERS = [["", "latest"], ["failed", "failed"], ["slowest", "slowest"]];

/** @param {{ state: State, id: string | undefined }} props */
export function Calls({ state, id }) {
  const [filters, setFilters] = useFilters();
  const { service, endpoint, show } = filters;
  const query = queryOf({ service, endpoint, show });
  const skip = Number(filters.skip) || 0;
  // With a filter, ask the nodes, because the state holds only a sample of the latest traces.
  /** @type {{ value?: CallPage, error?: string }} */
  const { value: foundPage, error } = useRequest(query === "" ? undefined : `-/calls${queryOf(filters)}`);
  const page = query === "" ? samplePageOf(state, skip) : foundPage;
  const defaultId = useDefaultTraceId(query, page);
  const selectedId = id || defaultId;
  const onChange = (/** @type {Filters} */ changes) =>
    setFilters({ ..."service" in changes && { endpoint: "" }, ...changes, skip: "" });
  return html`
    <div class=${`columns calls ${id ? "opened" : ""}`}>
      <section class="panel">
        <header>
          <h2>Calls</h2>
          <${ServiceFilter} state=${state} ...${{ filters, onChange }} />
          <${ChoiceFilter} name="show" label="Which calls" options=${ORDERS} ...${{ filters, onChange }} />
          ${endpoint && html`
            <button type="button" title="Remove this filter" onClick=${() => onChange({ endpoint: "" })}>
              Only ${endpoint} ✕
            </button>
          `}
        </header>
        ${page === undefined
          ? html`<p class="empty">${error ?? "Looking for calls…"}</p>`
          : html`<${CallTable} state=${state} traces=${page.traces} chosenId=${selectedId} filters=${filters} isNarrow />`}
        ${page?.traces.length === 0 && show === "failed" && html`
          <p class="empty">
            A site that fails outside of a method has no call, but a line in${" "}
            <a href=${linkTo(["logs"], { service, level: "error" })}>the log</a>.
          </p>
        `}
        <${UnreadNote} count=${page?.unreadCount} />
        <${Pager} name="skip" label="Further calls" next=${page?.next}>
          ${Boolean(page?.traces.length) &&
            `${skip + 1} to ${skip + Number(page?.traces.length)}${
              query === "" ? " of a sample. A filter finds all calls." : ""
            }`}
        <//>
      </section>
      ${selectedId && html`<${OpenTrace} key=${selectedId} state=${state} id=${selectedId} />`}
    </div>
  `;
}

/**
 * Returns a page of the traces that the live updates have brought.
 *
 * @param {State} state
 * @param {number} skip
 * @returns {CallPage}
 */
function samplePageOf(state, skip) {
  const traces = latestTraces(state);
  const end = skip + CALLS_PER_PAGE;
  return { traces: traces.slice(skip, end), unreadCount: 0, ...traces.length > end && { next: String(end) } };
}

/**
 * A hook that returns the id of the trace to show until the user selects one. It stays the same while the query does,
 * because details that changed every second could not be read.
 *
 * @param {string} query
 * @param {CallPage | undefined} page For a moment after the query has changed, this is still the page of the earlier query.
 */
function useDefaultTraceId(query, page) {
  const shown = useRef(/** @type {{ query: string, outdatedPage?: CallPage, id?: string }} */ ({ query }));
  if (shown.current.query !== query) shown.current = { query, outdatedPage: page };
  const traces = page === shown.current.outdatedPage ? [] : page?.traces ?? [];
  return shown.current.id ??= (traces.find((trace) => failureOriginOf(trace) !== undefined) ?? traces[0])?.id;
}

function WhatIsRecorded() {
  return html`
    Nodes record calls that fail or take longer than 500 ms. Those that run in a terminal record all calls, and so do all with${" "}
    <code>OTEL_TRACES_SAMPLER_ARG=1</code>.
  `;
}

/**
 * @param {{ state: State, traces: readonly Trace[], chosenId?: string, filters?: Filters, isNarrow?: boolean }} props
 */
export function CallTable({ state, traces, chosenId, filters, isNarrow = false }) {
  if (traces.length === 0) {
    return html`
      <p class="empty">
        ${queryOf(filters ?? {}) === "" ? "None yet." : "No call fits."} <${WhatIsRecorded} />
      </p>
    `;
  }
  // Only a sampled span has an id. A list without one would make a healthy system look as if all calls failed.
  const isUnsampled = filters?.show !== "failed" &&
    traces.every(({ spans }) => spans.every(({ id }) => id === undefined));
  return html`
    ${isUnsampled &&
      html`<p class="empty">Calls that succeed quickly are not listed. <${WhatIsRecorded} /></p>`}
    <${Table} class="pauses" columns=${[
      "Time",
      "Call",
      !isNarrow && ["Where the time went", "wide strip"],
      ["Took", "number"],
      "Result",
    ]}>
      ${traces.map((trace) => {
        const rows = waterfallRowsOf(trace);
        const [{ span, ms, status, detail }] = rows;
        const innerFailure = status === "ok" && trace.spans.find((each) => each.status !== "ok");
        return html`
          <tr key=${trace.id} class=${trace.id === chosenId ? "chosen" : ""}>
            <td class="time">${formatTime(span.start)}</td>
            <td class="call">
              <a class="row" href=${linkTo(["calls", trace.id], filters)} aria-current=${trace.id === chosenId
                ? "true"
                : undefined}>
                <span>${withoutPrefix(state, span.service)} </span>${methodNameOf(state, span)}
              </a>
              ${span.from && html`<small>from ${withoutPrefix(state, span.from)}</small>`}
            </td>
            ${!isNarrow && html`
              <td class="wide strip">
                <${MiniWaterfall} rows=${rows} />
              </td>
            `}
            <td class="number">${formatDuration(ms)}</td>
            <td>
              <${Status} status=${status} detail=${detail} isMistake=${span.isMistake} />
              ${innerFailure &&
                html`<small class=${colourClassOf(innerFailure)}>${
                  withoutPrefix(state, innerFailure.service)
                } failed</small>`}
            </td>
          </tr>
        `;
      })}
    <//>
  `;
}

/**
 * Shows a call's status. If the status is `ok`, `detail` may hold the name of a declared error, which is shown instead.
 * @param {{ status: string, detail?: string, isMistake?: boolean }} props
 */
function Status({ status, detail, isMistake }) {
  return status === "ok"
    ? detail || "ok"
    : html`<span class=${isMistake ? "tag mistake" : "tag broken"}>${status}</span>`;
}

/** @param {{ rows: readonly Row[] }} props */
function MiniWaterfall({ rows }) {
  const endTime = endTimeOf(rows);
  return html`
    <svg viewBox="0 0 200 16" preserveAspectRatio="none" aria-hidden="true">
      ${rows.slice(0, 40).map(({ start, ms, span, depth }, at) =>
        html`
          <rect key=${at} class=${`${colourClassOf(span)} ${depth === 0 ? "whole" : ""}`} x=${start /
            endTime *
            200}
            width=${Math.max(1, ms / endTime * 200)} y=${Math.min(depth, 2) * 5.5} height="4" />
        `
      )}
    </svg>
  `;
}
