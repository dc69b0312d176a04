/**
 * Lists the latest calls, and shows the trace of one call through all services.
 *
 * @module
 */

import { formatDuration, formatTime } from "./format.js";
import { failureOriginOf } from "./insights.js";
import { LogTable, ServiceFilter } from "./logs.js";
import { Payload } from "./payload.js";
import { html, useRef, useState } from "./preact.js";
import { latestTraces, methodNameOf, withoutPrefix } from "./state.js";
import { Table } from "./table.js";
import { handlerPart, waterfallRowsOf } from "./waterfall.js";
import { NodeChoiceExplanation, shortId } from "./why.js";

/** @import { Trace } from "../model.ts" */
/** @import { State } from "./state.js" */
/** @import { Row } from "./waterfall.js" */

/** The most calls that the list shows. */
const MAX_SHOWN_CALLS = 40;

/** @typedef {"latest" | "failed" | "slowest"} Order */

/** @param {{ state: State, id: string | undefined }} props */
export function Calls({ state, id }) {
  const [order, setOrder] = useState(/** @type {Order} */ ("latest"));
  const [service, setService] = useState("");
  const matchesService = (/** @type {Trace} */ { spans }) =>
    service === "" || spans.some((span) => span.service === service);
  const allTraces = latestTraces(state).filter(matchesService).map((trace) => ({
    trace,
    first: waterfallRowsOf(trace)[0],
  }));
  const sortedTraces = order === "latest"
    ? allTraces
    : order === "failed"
    ? allTraces.filter(({ trace }) => trace.spans.some(({ status }) => status !== "ok"))
    : allTraces.toSorted((a, b) => b.first.ms - a.first.ms);
  const { held, hold: hoverHandlers } = useFreezeOnHover(
    sortedTraces.slice(0, MAX_SHOWN_CALLS).map(({ trace }) => trace),
    `${order} ${service}`,
  );
  // Until the user selects a call, keep showing the call that was shown first. Details that changed every second could
  // not be read.
  const defaultTraceId = useRef(/** @type {string | undefined} */ (undefined));
  defaultTraceId.current ??= (held.find((trace) => failureOriginOf(trace) !== undefined) ?? held[0])?.id;
  const selectedId = id ?? defaultTraceId.current;
  const trace = selectedId === undefined ? undefined : state.traces.get(selectedId);
  return html`
    <div class=${`columns calls ${id === undefined ? "" : "opened"}`}>
      <section class="panel" ...${hoverHandlers}>
        <header>
          <h2>Calls</h2>
          <${ServiceFilter} state=${state} value=${service} onChange=${(/** @type {string} */ name) => {
            defaultTraceId.current = undefined;
            setService(name);
          }} />
          <div class="choice" role="group" aria-label="Which calls">
            ${/** @type {Order[]} */ (["latest", "failed", "slowest"]).map((each) =>
              html`
                <button key=${each} type="button" aria-pressed=${each === order} onClick=${() =>
                  setOrder(each)}>${each}</button>
              `
            )}
          </div>
        </header>
        <${CallTable} state=${state} traces=${held} chosen=${trace} isNarrow />
      </section>
      ${trace !== undefined && html`<${TraceDetails} key=${trace.id} state=${state} trace=${trace} />`}
      ${id !== undefined && trace === undefined && html`
        <section class="panel welcome">
          <h2>This call is no longer known</h2>
          <p>Nodes keep only their latest calls.</p>
        </section>
      `}
    </div>
  `;
}

/**
 * A hook that freezes a list while the pointer or the focus is in it. Otherwise rows would move away under the pointer.
 *
 * @template T
 * @param {T} currentValue
 * @param {unknown} key The list is refreshed when this value changes, even while it is frozen.
 */
export function useFreezeOnHover(currentValue, key) {
  const [isFrozen, setFrozen] = useState(false);
  const lastValueRef = useRef({ value: currentValue, key });
  if (!isFrozen || lastValueRef.current.key !== key) lastValueRef.current = { value: currentValue, key };
  const [freeze, unfreeze] = [() => setFrozen(true), () => setFrozen(false)];
  const hoverHandlers = {
    onMouseEnter: freeze,
    onMouseLeave: unfreeze,
    onFocusIn: freeze,
    onFocusOut: unfreeze,
  };
  return { held: lastValueRef.current.value, hold: hoverHandlers };
}

/**
 * @param {{ state: State, traces: readonly Trace[], chosen?: Trace | undefined, isNarrow?: boolean }} props
 */
export function CallTable({ state, traces, chosen, isNarrow = false }) {
  if (traces.length === 0) {
    return html`
      <p class="empty">
        None yet. Nodes record calls that fail or take longer than 500 ms. Those that run in a terminal record all calls,
        and so do all with <code>OTEL_TRACES_SAMPLER_ARG=1</code>.
      </p>
    `;
  }
  return html`
    <${Table} columns=${[
      "Time",
      "Call",
      !isNarrow && ["Where the time went", "wide strip"],
      ["Took", "number"],
      "Result",
    ]}>
      ${traces.map((trace) => {
        const rows = waterfallRowsOf(trace);
        const [{ span, ms, status, detail }] = rows;
        return html`
          <tr key=${trace.id} class=${trace === chosen ? "chosen" : ""}>
            <td class="time">${formatTime(span.start)}</td>
            <td class="call">
              <a class="row" href=${`#/calls/${trace.id}`} aria-current=${trace === chosen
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
  const logLines = state.lines.filter((line) => line.trace === trace.id);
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
