/**
 * Shows one trace: its calls through all services, where it has failed, and its log lines.
 *
 * @module
 */

import { linkTo, queryOf } from "./address.js";
import { useRequest } from "./asked.js";
import { formatCount, formatDuration, formatTime } from "./format.js";
import { failureOriginOf } from "./insights.js";
import { LogTable, useLogLines } from "./logs.js";
import { Payload } from "./payload.js";
import { html, useRef, useState } from "./preact.js";
import { methodNameOf, withoutPrefix } from "./state.js";
import { colourClassOf, endTimeOf, handlerPart, waterfallRowsOf } from "./waterfall.js";
import { NodeChoiceExplanation, shortId } from "./why.js";

/** @import { RecordedRequest } from "../../../runtime/base/model/span.ts" */
/** @import { FoundTrace, Trace } from "../internal/model.ts" */
/** @import { State } from "./state.js" */

/**
 * Shows a trace for as long as it is open. The state holds only a sample of the latest traces, so the nodes are asked too.
 *
 * @param {{ state: State, id: string }} props
 */
export function OpenTrace({ state, id }) {
  /** @type {{ value?: FoundTrace, error?: string, refresh: () => void }} */
  const { value: found, error, refresh } = useRequest(`-/trace${queryOf({ id })}`, { interval: Infinity });
  const fullest = useRef(/** @type {Trace} */ ({ id, spans: [] }));
  for (const trace of [state.traces.get(id), found]) {
    if (trace && trace.spans.length >= fullest.current.spans.length) fullest.current = trace;
  }
  const { value: { lines = [], count = 0 } = {} } = useLogLines({ words: id });
  const logLines = lines.filter((line) => line.trace === id).reverse();
  const hasSpans = fullest.current.spans.length > 0;
  return html`
    <section class="panel details" aria-label="One call">
      ${hasSpans
        ? html`<${TraceDetails} state=${state} trace=${fullest.current} />`
        : found === undefined
        ? html`
          <header>
            <h2>${error ?? "Looking for the call…"}</h2>
          </header>
        `
        : html`<${MissingCall} id=${id} hasLines=${logLines.length > 0} />`}
      <${UnreadNote} count=${found?.unreadCount} />
      ${found !== undefined && (!hasSpans || found.unreadCount > 0) &&
        html`<p><button type="button" onClick=${refresh}>Look again</button></p>`}
      ${logLines.length > 0 && html`
        <div class="trace-log">
          <h3>Log</h3>
          ${count > lines.length &&
            html`<a href=${linkTo(["logs"], { words: id })}>Show all ${count} lines</a>`}
          <${LogTable} state=${state} lines=${logLines} />
        </div>
      `}
    </section>
  `;
}

/**
 * Says that a result may be incomplete, if some processes have not responded.
 *
 * @param {{ count: number | undefined }} props
 */
export function UnreadNote({ count = 0 }) {
  return count > 0 && html`
    <p class="note">${formatCount(count, "node")} could not be asked, so calls may be missing.</p>
  `;
}

/**
 * Shows the whole id of a trace, because the ids of one connection's calls begin alike.
 *
 * @param {{ id: string }} props
 */
function TraceId({ id }) {
  // An id with a dash stands for a call without a trace, and means nothing outside of the dashboard.
  return !id.startsWith("-") && html`<code class="trace-id" title="Trace">${id}</code>`;
}

/**
 * Says why a trace has no call.
 *
 * @param {{ id: string, hasLines: boolean }} props
 */
function MissingCall({ id, hasLines }) {
  /** @type {{ value?: readonly RecordedRequest[] }} */
  const { value: requests } = useRequest("-/requests", { interval: Infinity });
  const request = requests?.find(({ trace, error }) => trace === id && error !== undefined);
  if (request !== undefined) {
    return html`
      <header><h2>${request.verb} ${request.path}</h2><span>${formatTime(request.start)}</span></header>
      <p class="origin"><b>The response was ${request.status}:</b> ${request.error}</p>
    `;
  }
  return html`
    <header>
      <h2>${hasLines ? "Only the log of this call is known" : "This call is no longer known"}</h2>
    </header>
    <p class="note">
      Nodes record a call when it ends, and keep only their latest calls. Of a trace that is not sampled, they record only
      the calls that fail or are slow.
    </p>
    <p>
      <${TraceId} id=${id} />
    </p>
  `;
}

/** @param {{ state: State, trace: Trace }} props */
function TraceDetails({ state, trace }) {
  const rows = waterfallRowsOf(trace);
  const endTime = endTimeOf(rows);
  const failureOriginSpan = failureOriginOf(trace);
  const failedRow = failureOriginSpan &&
    rows.find(({ span, handler }) => span === failureOriginSpan || handler === failureOriginSpan);
  const slowestRow = rows.filter(({ span }) => span.decision).toSorted((a, b) => b.ms - a.ms)[0];
  const [openRowIndex, setOpenRowIndex] = useState(/** @type {number | undefined} */ (undefined));
  const openRow = openRowIndex === undefined
    ? failedRow ?? rows.find(({ handler }) => handler?.hasPayload) ?? slowestRow
    : rows[openRowIndex];
  const [{ span: first, ms }] = rows;
  const shortName = (/** @type {string} */ name) => withoutPrefix(state, name);
  return html`
    <header>
      <h2>${shortName(first.service)} ${methodNameOf(state, first)}</h2>
      <span>${formatTime(first.start)}, ${formatDuration(ms)}</span>
      <${TraceId} id=${trace.id} />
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
    ${trace.spans.some(({ id }) => id === undefined) &&
      html`<p class="note">This trace may be partial: without sampling, nodes record only failed and slow calls.</p>`}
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
        html`<${Payload} key=${openRow.handler.id} state=${state} trace=${trace.id} span=${openRow.handler} />`}
      ${openRow.span.decision &&
        html`<${NodeChoiceExplanation} decision=${openRow.span.decision} by=${
          shortName(openRow.span.from ?? "") || "The caller"
        } />`}
    `}
  `;
}
