/**
 * Orders the spans of a request for a waterfall chart: each call is below the call that made it.
 *
 * @module
 */

/** @import { SpanView, Trace } from "../internal/model.ts" */

/**
 * One row of the waterfall: an event, or a call with both the caller's and the callee's span.
 *
 * @typedef {{ span: SpanView, handler: SpanView | undefined, depth: number, start: number, ms: number, status: string,
 *   detail: string | undefined, }} Row `span` is the caller's span, if that was recorded. `handler` is the callee's
 *   span. `start` is in ms since the start of the first row.
 */

/**
 * @param {Trace} trace
 * @returns {readonly Row[]}
 */
export function waterfallRowsOf({ spans }) {
  const spansByParent = Map.groupBy(spans, (span) => parentOf(span, spans));
  /** @type {Row[]} */
  const rows = [];
  const seenSpans = new Set();
  const visitSpan = (/** @type {SpanView} */ span, /** @type {number} */ depth) => {
    if (seenSpans.has(span)) return;
    seenSpans.add(span);
    const directChildren = spansByParent.get(span) ?? [];
    const handlerSpan = span.kind === "client"
      ? directChildren.find(({ kind }) => kind === "server")
      : undefined;
    if (handlerSpan !== undefined) seenSpans.add(handlerSpan);
    rows.push({
      span,
      handler: span.kind === "server" || span.kind === "consumer" ? span : handlerSpan,
      depth,
      start: span.start,
      ms: span.ms,
      status: span.status,
      detail: span.detail,
    });
    const childSpans = [
      ...directChildren,
      ...handlerSpan === undefined ? [] : spansByParent.get(handlerSpan) ?? [],
    ];
    for (const child of childSpans.toSorted((a, b) => a.start - b.start)) visitSpan(child, depth + 1);
  };
  for (const span of spansByParent.get(undefined) ?? []) visitSpan(span, 0);
  // Also add the spans that no root leads to, because their parent links form a cycle.
  for (const span of spans) visitSpan(span, 0);
  const earliestStart = Math.min(...rows.map(({ start }) => start));
  return rows.map((row) => ({ ...row, start: row.start - earliestStart }));
}

/**
 * Returns a span's parent. Calls that were recorded only because they failed have no span IDs, so they are matched by
 * service and endpoint.
 *
 * @param {SpanView} span
 * @param {readonly SpanView[]} spans
 */
function parentOf(span, spans) {
  const { id, parent, kind, service, endpoint, from } = span;
  if (id !== undefined) return parent === undefined ? undefined : spans.find((other) => other.id === parent);
  return spans.find((other) => {
    if (other === span || other.id !== undefined) return false;
    if (kind === "server") {
      return other.kind === "client" && other.service === service && other.endpoint === endpoint;
    }
    if (kind === "consumer") return other.kind === "producer" && other.endpoint === endpoint;
    return other.kind === "server" && other.service === (kind === "client" ? from : service);
  });
}

/**
 * Returns the part of a row's time in which the handler ran, as fractions of that time. The clocks of two machines may
 * differ, so a handler that seems to lie outside the row is centred in it.
 *
 * @param {Row} row
 */
export function handlerPart({ span, handler }) {
  if (handler === undefined || handler === span || span.ms === 0) return { start: 0, width: 1 };
  const width = Math.min(1, handler.ms / span.ms);
  const start = (handler.start - span.start) / span.ms;
  return { start: start >= 0 && start + width <= 1.001 ? start : (1 - width) / 2, width };
}

/**
 * Returns the CSS class of a span. Only a service's own failure is red, and a caller's mistake is not.
 * @param {SpanView} span
 */
export function colourClassOf({ status, isMistake }) {
  return status === "ok" || isMistake ? "" : "broken";
}

/** Returns the time at which the last row ends, in ms. @param {readonly Row[]} rows */
export function endTimeOf(rows) {
  return Math.max(0.1, ...rows.map(({ start, ms }) => start + ms));
}
