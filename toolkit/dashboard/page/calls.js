/**
 * Lists the latest calls, and shows the trace of one call through all services.
 *
 * @module
 */

import { linkTo, queryOf, useFilters } from "./address.js";
import { useRequest } from "./asked.js";
import { ChoiceFilter, ServiceFilter } from "./filters.js";
import { formatCount, formatDuration, formatTime } from "./format.js";
import { failureOriginOf } from "./insights.js";
import { LogTable, useLogLines } from "./logs.js";
import { Pager } from "./pager.js";
import { Payload } from "./payload.js";
import { html, useRef, useState } from "./preact.js";
import { latestTraces, methodNameOf, withoutPrefix } from "./state.js";
import { Table } from "./table.js";
import { handlerPart, waterfallRowsOf } from "./waterfall.js";
import { NodeChoiceExplanation, shortId } from "./why.js";

/** @import { Trace } from "../internal/model.ts" */
/** @import { Filters } from "./address.js" */
/** @import { State } from "./state.js" */
/** @import { Row } from "./waterfall.js" */

const CALLS_PER_PAGE = 40;
const ORDERS = [["", "latest"], ["failed", "failed"], ["slowest", "slowest"]];

/** @param {{ state: State, id: string | undefined }} props */
export function Calls({ state, id }) {
  const [filters, setFilters] = useFilters();
  const traces = tracesFor(state, filters);
  const skip = Number(filters.skip) || 0;
  const shownTraces = traces.slice(skip, skip + CALLS_PER_PAGE);
  // Until the user selects a call, keep showing the call that was shown first. Details that changed every second could
  // not be read.
  const defaultTraceId = useRef(/** @type {string | undefined} */ (undefined));
  defaultTraceId.current ??=
    (shownTraces.find((trace) => failureOriginOf(trace) !== undefined) ?? shownTraces[0])?.id;
  const selectedId = id || defaultTraceId.current;
  const onChange = (/** @type {Filters} */ changes) => {
    defaultTraceId.current = undefined;
    setFilters({ ...changes, skip: "" });
  };
  return html`
    <div class=${`columns calls ${id ? "opened" : ""}`}>
      <section class="panel">
        <header>
          <h2>Calls</h2>
          <${ServiceFilter} state=${state} ...${{ filters, onChange }} />
          <${ChoiceFilter} name="show" label="Which calls" options=${ORDERS} ...${{ filters, onChange }} />
        </header>
        <${CallTable} state=${state} traces=${shownTraces} chosenId=${selectedId} filters=${filters} isNarrow />
        <${Pager} name="skip" label="Further calls"
          next=${skip + CALLS_PER_PAGE < traces.length ? String(skip + CALLS_PER_PAGE) : undefined}>
          ${shownTraces.length} of ${formatCount(traces.length, "call")}
        <//>
      </section>
      ${selectedId && html`<${OpenTrace} key=${selectedId} state=${state} id=${selectedId} />`}
    </div>
  `;
}

/**
 * Returns the traces that the filters select, in their order. A failure counts only if it is in the selected service.
 *
 * @param {State} state
 * @param {Filters} filters
 */
function tracesFor(state, { service, show }) {
  const traces = latestTraces(state).filter(({ spans }) =>
    spans.some((span) =>
      (!service || span.service === service) && (show !== "failed" || span.status !== "ok")
    )
  );
  if (show !== "slowest") return traces;
  return traces.map((trace) => ({ trace, ms: waterfallRowsOf(trace)[0].ms })).sort((a, b) => b.ms - a.ms)
    .map(({ trace }) => trace);
}

/**
 * Shows a trace for as long as it is open. The state holds only a sample of the latest traces, so the nodes are asked too.
 *
 * @param {{ state: State, id: string }} props
 */
function OpenTrace({ state, id }) {
  /** @type {{ value?: Trace | null, error?: string }} */
  const { value: readTrace, error } = useRequest(`-/trace${queryOf({ id })}`, { interval: Infinity });
  const fullest = useRef(/** @type {Trace | undefined} */ (undefined));
  for (const trace of [readTrace, state.traces.get(id)]) {
    if (trace && trace.spans.length >= (fullest.current?.spans.length ?? 0)) fullest.current = trace;
  }
  if (fullest.current !== undefined) return html`<${TraceDetails} state=${state} trace=${fullest.current} />`;
  return html`
    <section class="panel welcome">
      <h2>${readTrace === null ? "This call is no longer known" : error ?? "Looking for the call…"}</h2>
      <p>Nodes keep only their latest calls.</p>
    </section>
  `;
}

/**
 * @param {{ state: State, traces: readonly Trace[], chosenId?: string, filters?: Filters, isNarrow?: boolean }} props
 */
export function CallTable({ state, traces, chosenId, filters, isNarrow = false }) {
  if (traces.length === 0) {
    return html`
      <p class="empty">
        ${state.traces.size === 0
          ? "None yet."
          : "No call fits."} Nodes record calls that fail or take longer than 500 ms. Those that run in a terminal record all calls,
        and so do all with <code>OTEL_TRACES_SAMPLER_ARG=1</code>.
      </p>
    `;
  }
  return html`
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

/**
 * Returns the CSS class of a span. Only a service's own failure is red, and a caller's mistake is not.
 * @param {Row["span"]} span
 */
function colourClassOf({ status, isMistake }) {
  return status === "ok" || isMistake ? "" : "broken";
}

/** Returns the time at which the last row ends, in ms. @param {readonly Row[]} rows */
function endTimeOf(rows) {
  return Math.max(0.1, ...rows.map(({ start, ms }) => start + ms));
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

/** @param {{ state: State, trace: Trace }} props */
function TraceDetails({ state, trace }) {
  const rows = waterfallRowsOf(trace);
  const endTime = endTimeOf(rows);
  const failureOriginSpan = failureOriginOf(trace);
  const failedRow = rows.find(({ span, handler }) =>
    span === failureOriginSpan || handler === failureOriginSpan
  );
  const slowestRow = rows.filter(({ span }) => span.decision).toSorted((a, b) => b.ms - a.ms)[0];
  const [openRowIndex, setOpenRowIndex] = useState(/** @type {number | undefined} */ (undefined));
  const rowWithPayload = [failureOriginSpan && failedRow, ...rows].find((row) => row?.handler?.hasPayload);
  const openRow = openRowIndex === undefined
    ? rowWithPayload ?? (failedRow?.span.decision ? failedRow : slowestRow)
    : rows[openRowIndex];
  const logLines =
    useLogLines({ words: trace.id }).value?.lines.filter((line) => line.trace === trace.id).reverse() ?? [];
  const [{ span: first, ms }] = rows;
  const shortName = (/** @type {string} */ name) => withoutPrefix(state, name);
  return html`
    <section class="panel details" aria-label="One call">
      <header>
        <h2>${shortName(first.service)} ${methodNameOf(state, first)}</h2>
        <span>${formatTime(first.start)}, ${formatDuration(ms)}</span>
        <code title="Trace">${trace.id.slice(0, 8)}</code>
      </header>
      ${failureOriginSpan !== undefined && html`
        <p class="origin">
          <b class=${colourClassOf(failureOriginSpan)}>It failed in ${shortName(
            failureOriginSpan.service,
          )} ${methodNameOf(
            state,
            failureOriginSpan,
          )}:</b> ${failureOriginSpan.detail ?? failureOriginSpan.status}
        </p>
      `}
      <ol class="waterfall">
        ${rows.map((row, at) => {
          const { span, depth, start, ms: took, status } = row;
          const part = handlerPart(row);
          const spanLabel = span.kind === "producer"
            ? "publishes"
            : span.kind === "consumer"
            ? `${shortName(span.service)} on`
            : shortName(span.service);
          return html`
            <li key=${at}>
              <button type="button" aria-pressed=${row.span === openRow?.span} onClick=${() =>
                setOpenRowIndex(at)}>
                <span class="name" style=${{ paddingLeft: `${Math.min(depth, 8) * 14}px` }}>
                  <span>${spanLabel} </span>${span.kind === "client" || span.kind === "server"
                    ? methodNameOf(state, span)
                    : span.endpoint}
                </span>
                <span class=${`bar ${colourClassOf(span)}`}>
                  <i style=${{ left: `${start / endTime * 100}%`, width: `${took / endTime * 100}%` }}>
                    <i style=${{ left: `${part.start * 100}%`, width: `${part.width * 100}%` }}></i>
                  </i>
                </span>
                <span class="number">${formatDuration(took)}</span>
                ${status !== "ok" && html`<span class="hidden">${status}</span>`}
              </button>
            </li>
          `;
        })}
      </ol>
      <p class="keys"><span class="key handler">in the handler</span><span class="key waiting">on the way</span></p>
      ${openRow !== undefined && html`
        <div class="chosen-span">
          <h3>${shortName(openRow.span.service)} ${methodNameOf(state, openRow.span)}</h3>
          <p>
            <span class=${colourClassOf(openRow.span)}>${openRow.status === "ok" && openRow.detail ||
              openRow.status}</span>
            ${openRow.span.node &&
              html`${" "}on node <code>${shortId(openRow.span.service, openRow.span.node)}</code>`}
            ${openRow.span.from && `, called by ${shortName(openRow.span.from)}`}
          </p>
        </div>
        ${openRow.handler?.hasPayload &&
          html`<${Payload} key=${openRow.handler.id} state=${state} span=${openRow.handler} />`}
        ${openRow.span.decision &&
          html`<${NodeChoiceExplanation} decision=${openRow.span.decision} by=${
            shortName(openRow.span.from ?? "") || "The caller"
          } />`}
      `}
      ${logLines.length > 0 && html`
        <div class="trace-log">
          <h3>Log</h3>
          <${LogTable} state=${state} lines=${logLines} />
        </div>
      `}
    </section>
  `;
}
