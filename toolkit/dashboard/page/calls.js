/**
 * The latest calls, and each of them through all services.
 *
 * @module
 */

import { clock, duration } from "./format.js";
import { originOf } from "./insights.js";
import { LogTable, ServiceFilter } from "./logs.js";
import { Payload } from "./payload.js";
import { html, useRef, useState } from "./preact.js";
import { latestTraces, memberOf, withoutPrefix } from "./state.js";
import { Table } from "./table.js";
import { handlerPart, rowsOf } from "./waterfall.js";
import { shortId, Why } from "./why.js";

/** @import { Trace } from "../model.ts" */
/** @import { State } from "./state.js" */
/** @import { Row } from "./waterfall.js" */

/** Calls in the list. */
const SHOWN = 40;

/** @typedef {"latest" | "failed" | "slowest"} Order */

/** @param {{ state: State, id: string | undefined }} props */
export function Calls({ state, id }) {
  const [order, setOrder] = useState(/** @type {Order} */ ("latest"));
  const [service, setService] = useState("");
  const passes = (/** @type {Trace} */ { spans }) =>
    service === "" || spans.some((span) => span.service === service);
  const all = latestTraces(state).filter(passes).map((trace) => ({ trace, first: rowsOf(trace)[0] }));
  const sorted = order === "latest"
    ? all
    : order === "failed"
    ? all.filter(({ trace }) => trace.spans.some(({ status }) => status !== "ok"))
    : all.toSorted((a, b) => b.first.ms - a.first.ms);
  const { held, hold } = useHeld(sorted.slice(0, SHOWN).map(({ trace }) => trace), `${order} ${service}`);
  // Without a choice, the first one stays: a page that changes each second cannot be read.
  const initial = useRef(/** @type {string | undefined} */ (undefined));
  initial.current ??= (held.find((trace) => originOf(trace) !== undefined) ?? held[0])?.id;
  const chosen = id ?? initial.current;
  const trace = chosen === undefined ? undefined : state.traces.get(chosen);
  return html`
    <div class=${`columns calls ${id === undefined ? "" : "opened"}`}>
      <section class="panel" ...${hold}>
        <header>
          <h2>Calls</h2>
          <${ServiceFilter} state=${state} value=${service} onChange=${(/** @type {string} */ name) => {
            initial.current = undefined;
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
      ${trace !== undefined && html`<${Details} key=${trace.id} state=${state} trace=${trace} />`}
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
 * Keeps a list as it is while somebody points at it or has the focus in it: else rows move away under the pointer.
 *
 * @template T
 * @param {T} now
 * @param {unknown} key The list begins anew when this changes.
 */
export function useHeld(now, key) {
  const [isHeld, setHeld] = useState(false);
  const last = useRef({ value: now, key });
  if (!isHeld || last.current.key !== key) last.current = { value: now, key };
  const [yes, no] = [() => setHeld(true), () => setHeld(false)];
  const hold = { onMouseEnter: yes, onMouseLeave: no, onFocusIn: yes, onFocusOut: no };
  return { held: last.current.value, hold };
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
        const rows = rowsOf(trace);
        const [{ span, ms, status, detail }] = rows;
        return html`
          <tr key=${trace.id} class=${trace === chosen ? "chosen" : ""}>
            <td class="time">${clock(span.start)}</td>
            <td class="call">
              <a class="row" href=${`#/calls/${trace.id}`} aria-current=${trace === chosen
                ? "true"
                : undefined}>
                <span>${withoutPrefix(state, span.service)} </span>${memberOf(state, span)}
              </a>
            </td>
            ${!isNarrow && html`
              <td class="wide strip">
                <${Strip} rows=${rows} />
              </td>
            `}
            <td class="number">${duration(ms)}</td>
            <td>
              <${Status} status=${status} detail=${detail} isMistake=${span.isMistake} />
            </td>
          </tr>
        `;
      })}
    <//>
  `;
}

/** The detail of a call that is ok names a declared error. @param {{ status: string, detail?: string, isMistake?: boolean }} props */
function Status({ status, detail, isMistake }) {
  return status === "ok"
    ? detail || "ok"
    : html`<span class=${isMistake ? "tag mistake" : "tag broken"}>${status}</span>`;
}

/** Red is for the failures of a service. @param {Row["span"]} span */
function colourOf({ status, isMistake }) {
  return status === "ok" || isMistake ? "" : "broken";
}

/** The end of the last row, in ms. @param {readonly Row[]} rows */
function endOf(rows) {
  return Math.max(0.1, ...rows.map(({ start, ms }) => start + ms));
}

/** @param {{ rows: readonly Row[] }} props */
function Strip({ rows }) {
  const end = endOf(rows);
  return html`
    <svg viewBox="0 0 200 16" preserveAspectRatio="none" aria-hidden="true">
      ${rows.slice(0, 40).map(({ start, ms, span, depth }, at) =>
        html`
          <rect key=${at} class=${`${colourOf(span)} ${depth === 0 ? "whole" : ""}`} x=${start / end * 200}
            width=${Math.max(1, ms / end * 200)} y=${Math.min(depth, 2) * 5.5} height="4" />
        `
      )}
    </svg>
  `;
}

/** @param {{ state: State, trace: Trace }} props */
function Details({ state, trace }) {
  const rows = rowsOf(trace);
  const end = endOf(rows);
  const origin = originOf(trace);
  const failed = rows.find(({ span, handler }) => span === origin || handler === origin);
  const slowest = rows.filter(({ span }) => span.decision).toSorted((a, b) => b.ms - a.ms)[0];
  const [openAt, setOpen] = useState(/** @type {number | undefined} */ (undefined));
  const recorded = [origin && failed, ...rows].find((row) => row?.handler?.hasPayload);
  const open = openAt === undefined ? recorded ?? (failed?.span.decision ? failed : slowest) : rows[openAt];
  const lines = state.lines.filter((line) => line.trace === trace.id);
  const [{ span: first, ms }] = rows;
  const short = (/** @type {string} */ name) => withoutPrefix(state, name);
  return html`
    <section class="panel details" aria-label="One call">
      <header>
        <h2>${short(first.service)} ${memberOf(state, first)}</h2>
        <span>${clock(first.start)}, ${duration(ms)}</span>
        <code title="Trace">${trace.id.slice(0, 8)}</code>
      </header>
      ${origin !== undefined && html`
        <p class="origin">
          <b class=${colourOf(origin)}>It failed in ${short(origin.service)} ${memberOf(
            state,
            origin,
          )}:</b> ${origin.detail ?? origin.status}
        </p>
      `}
      <ol class="waterfall">
        ${rows.map((row, at) => {
          const { span, depth, start, ms: took, status } = row;
          const part = handlerPart(row);
          const name = span.kind === "producer"
            ? "publishes"
            : span.kind === "consumer"
            ? `${short(span.service)} on`
            : short(span.service);
          return html`
            <li key=${at}>
              <button type="button" aria-pressed=${row.span === open?.span} onClick=${() => setOpen(at)}>
                <span class="name" style=${{ paddingLeft: `${Math.min(depth, 8) * 14}px` }}>
                  <span>${name} </span>${span.kind === "client" || span.kind === "server"
                    ? memberOf(state, span)
                    : span.endpoint}
                </span>
                <span class=${`bar ${colourOf(span)}`}>
                  <i style=${{ left: `${start / end * 100}%`, width: `${took / end * 100}%` }}>
                    <i style=${{ left: `${part.start * 100}%`, width: `${part.width * 100}%` }}></i>
                  </i>
                </span>
                <span class="number">${duration(took)}</span>
                ${status !== "ok" && html`<span class="hidden">${status}</span>`}
              </button>
            </li>
          `;
        })}
      </ol>
      <p class="keys"><span class="key handler">in the handler</span><span class="key waiting">on the way</span></p>
      ${open !== undefined && html`
        <div class="chosen-span">
          <h3>${short(open.span.service)} ${memberOf(state, open.span)}</h3>
          <p>
            <span class=${colourOf(open.span)}>${open.status === "ok" && open.detail ||
              open.status}</span>
            ${open.span.node &&
              html`${" "}on node <code>${shortId(open.span.service, open.span.node)}</code>`}
            ${open.span.from && `, called by ${short(open.span.from)}`}
          </p>
        </div>
        ${open.handler?.hasPayload &&
          html`<${Payload} key=${open.handler.id} state=${state} span=${open.handler} />`}
        ${open.span.decision &&
          html`<${Why} decision=${open.span.decision} by=${short(open.span.from ?? "") || "The caller"} />`}
      `}
      ${lines.length > 0 && html`
        <div class="trace-log">
          <h3>Log</h3>
          <${LogTable} state=${state} lines=${lines} />
        </div>
      `}
    </section>
  `;
}
