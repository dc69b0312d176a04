/**
 * Searches recorded spans. A node searches its own, and a reader applies the same search to the results of all nodes.
 *
 * @module
 */

import type { Span, SpanSearch } from "../base/model/span.ts";

/** Whether a span meets the conditions of a search. The calls that tools make to `Debug.*` never do. */
export function matchesSearch(
  span: Pick<Span, "service" | "endpoint"> & Partial<Pick<Span, "status">>,
  { service = span.service, endpoint = span.endpoint, failed = false }: SpanSearch,
): boolean {
  return span.service === service && span.endpoint === endpoint && !span.endpoint.startsWith("Debug.") &&
    (!failed || (span.status ?? "ok") !== "ok");
}

/**
 * Returns the matching spans of each trace that a search finds, the latest or slowest trace first. A span without a
 * trace counts as a trace of its own.
 */
export function searchSpans<T extends Omit<Span, "kind">>(spans: Iterable<T>, search: SpanSearch): T[][] {
  const key = search.slowest ? "ms" : "start";
  const sortedSpans = [...spans].filter((span) => matchesSearch(span, search))
    .sort((a, b) => b[key] - a[key]);
  return [...Map.groupBy(sortedSpans, (span) => span.trace || span).values()].slice(0, search.limit);
}
