/**
 * Puts the spans of a request in order: each call below the one that made it.
 *
 * @module
 */

/** @import { SpanView, Trace } from "../model.ts" */

/**
 * A call as caller and callee saw it, or an event.
 *
 * @typedef {{
 *   span: SpanView,
 *   handler: SpanView | undefined,
 *   depth: number,
 *   start: number,
 *   ms: number,
 *   status: string,
 *   detail: string | undefined,
 * }} Row `span`: as the caller saw it, if that is known. `handler`: as the callee saw it. `start`: ms since the first row.
 */

/**
 * @param {Trace} trace
 * @returns {readonly Row[]}
 */
export function rowsOf({ spans }) {
  const children = Map.groupBy(spans, (span) => parentOf(span, spans));
  /** @type {Row[]} */
  const rows = [];
  const seen = new Set();
  const visit = (/** @type {SpanView} */ span, /** @type {number} */ depth) => {
    if (seen.has(span)) return;
    seen.add(span);
    const below = children.get(span) ?? [];
    const handler = span.kind === "client" ? below.find(({ kind }) => kind === "server") : undefined;
    if (handler !== undefined) seen.add(handler);
    rows.push({
      span,
      handler: span.kind === "server" || span.kind === "consumer" ? span : handler,
      depth,
      start: span.start,
      ms: span.ms,
      status: span.status,
      detail: span.detail,
    });
    const inner = [...below, ...handler === undefined ? [] : children.get(handler) ?? []];
    for (const child of inner.toSorted((a, b) => a.start - b.start)) visit(child, depth + 1);
  };
  for (const span of children.get(undefined) ?? []) visit(span, 0);
  // Spans that name one another as parents.
  for (const span of spans) visit(span, 0);
  const first = Math.min(...rows.map(({ start }) => start));
  return rows.map((row) => ({ ...row, start: row.start - first }));
}

/**
 * The span that made this one. Calls that were recorded only because they failed have no ids: their services tell.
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
 * The part of a row's time in which the handler ran, as shares of that time. The clocks of two machines may differ: what
 * lies outside is moved to the middle.
 *
 * @param {Row} row
 */
export function handlerPart({ span, handler }) {
  if (handler === undefined || handler === span || span.ms === 0) return { start: 0, width: 1 };
  const width = Math.min(1, handler.ms / span.ms);
  const start = (handler.start - span.start) / span.ms;
  return { start: start >= 0 && start + width <= 1.001 ? start : (1 - width) / 2, width };
}
