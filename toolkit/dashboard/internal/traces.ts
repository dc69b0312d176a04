/**
 * Assembles the spans that different processes have recorded into one trace per request.
 *
 * @module
 */

import type { SpanView, Trace } from "./model.ts";

/** The number of traces that are retained. The oldest are evicted once there are a quarter more than this. */
const MAX_TRACES = 1_000;
/** The most spans that are stored for one trace. Further failed spans are stored, because they are what a user looks for. */
const MAX_SPANS_PER_TRACE = { ok: 300, failed: 400 } as const;
/** The number of each service's latest failures whose traces are evicted last. */
const SPARED_FAILURES_PER_SERVICE = 50;
/** The most traces that a newly opened page receives. */
const INITIAL_TRACE_COUNT = 200;
/** After this many polls, a trace is shown even though its first handler is still running. */
const MAX_WAIT_POLLS = 10;
/** The most new traces of each kind that are sent to the pages per second. People cannot read more. */
const MAX_NEW_TRACES_PER_POLL = { failed: 10, slow: 5, latest: 10 } as const;

/** Stores the latest traces, and selects those that are sent to the pages. */
export class TraceStore {
  readonly #spansByTrace = new Map<string, SpanView[]>();
  #changedTraceIds = new Set<string>();
  /** The traces that have not been sent to the pages yet, with the number of polls that each has waited. */
  readonly #pendingTraces = new Map<string, number>();
  readonly #sentTraceIds = new Set<string>();
  readonly #capacity: number;
  /**
   * The start of the latest evicted trace, in ms since the epoch. Spans that began up to then start no new trace,
   * because other processes may still send parts of evicted traces.
   */
  #evictedUntil = 0;

  /** @param capacity The number of traces that are retained. */
  constructor(capacity: number = MAX_TRACES) {
    this.#capacity = capacity;
  }

  /** Adds a span that a process has recorded. */
  add(trace: string, span: SpanView): void {
    // Derive the id of a span without a trace from the span, so that it is the same when its node sends it again.
    const id = trace === "" ? `-${span.start}-${span.ms}` : trace;
    const outcome = span.status === "ok" ? "ok" : "failed";
    let spans = this.#spansByTrace.get(id);
    if (spans === undefined) {
      if (outcome === "ok" && span.start <= this.#evictedUntil) return;
      this.#spansByTrace.set(id, spans = []);
    }
    const existingIndex = spans.findIndex((other) =>
      other.kind === span.kind && other.start === span.start && other.endpoint === span.endpoint &&
      other.id === span.id
    );
    if (existingIndex < 0 && spans.length < MAX_SPANS_PER_TRACE[outcome]) spans.push(span);
    // Prefer the copy with the payload. A span may arrive twice, and a search does not ask for payloads.
    else if (existingIndex >= 0 && span.hasPayload) spans[existingIndex] = span;
    else return;
    this.#changedTraceIds.add(id);
    if (this.#spansByTrace.size > this.#capacity * 1.25) this.#evictOldest();
  }

  /**
   * Returns the traces to send to the pages in this poll: those already sent that have changed, and a selection of the
   * new ones.
   */
  take(): readonly Trace[] {
    const updatedIds = [...this.#changedTraceIds].filter((id) => this.#sentTraceIds.has(id));
    const newIds: string[] = [];
    for (const [id, pollsWaited] of this.#pendingTraces) {
      if (pollsWaited < MAX_WAIT_POLLS && !hasRootSpan(this.#spansByTrace.get(id)!)) {
        this.#pendingTraces.set(id, pollsWaited + 1);
      } else {
        this.#pendingTraces.delete(id);
        newIds.unshift(id);
      }
    }
    for (const id of this.#changedTraceIds) {
      // Hold a new trace until the next poll, because each process sends its spans at a different time.
      if (!this.#sentTraceIds.has(id) && !newIds.includes(id) && !this.#pendingTraces.has(id)) {
        this.#pendingTraces.set(id, 0);
      }
    }
    this.#changedTraceIds = new Set();
    const failedIds = newIds.filter((id) =>
      this.#spansByTrace.get(id)!.some(({ status }) => status !== "ok")
    );
    const idsBySlowness = newIds.toSorted((a, b) => this.#durationOf(b) - this.#durationOf(a));
    const chosenIds = [
      ...failedIds.slice(0, MAX_NEW_TRACES_PER_POLL.failed),
      ...idsBySlowness.slice(0, MAX_NEW_TRACES_PER_POLL.slow),
      ...newIds.slice(0, MAX_NEW_TRACES_PER_POLL.latest),
      // Also send the traces that have recorded payloads, because a developer looks for one particular call.
      ...newIds.filter((id) => this.#spansByTrace.get(id)!.some(({ hasPayload }) => hasPayload)).slice(
        0,
        INITIAL_TRACE_COUNT,
      ),
    ];
    for (const id of chosenIds) this.#sentTraceIds.add(id);
    return [...new Set([...updatedIds, ...chosenIds])].map((id) => this.#traceOf(id));
  }

  /** The latest traces that were sent to the pages. A newly opened page receives these. */
  get latest(): readonly Trace[] {
    return [...this.#sentTraceIds].slice(-INITIAL_TRACE_COUNT).map((id) => this.#traceOf(id));
  }

  /** Returns a trace, whether or not it was sent to the pages, or `null` if it is not stored. */
  find(id: string): Trace | null {
    return this.#spansByTrace.has(id) ? this.#traceOf(id) : null;
  }

  /** Yields all stored spans, each with the id of its trace. */
  *spans(): Generator<SpanView & { readonly trace: string }> {
    for (const [trace, spans] of this.#spansByTrace) for (const span of spans) yield { ...span, trace };
  }

  #traceOf(id: string): Trace {
    return { id, spans: this.#spansByTrace.get(id)!.toSorted((a, b) => a.start - b.start) };
  }

  #durationOf(id: string): number {
    return Math.max(...this.#spansByTrace.get(id)!.map(({ ms }) => ms));
  }

  /** Evicts the oldest traces, but spares each service's latest failures, which its nodes lose if they crash. */
  #evictOldest(): void {
    const startTimeOf = (spans: readonly SpanView[]) => Math.min(...spans.map(({ start }) => start));
    const latestTraces = [...this.#spansByTrace].map(([id, spans]) => ({
      id,
      spans,
      start: startTimeOf(spans),
    }))
      .sort((a, b) => b.start - a.start);
    const failures = latestTraces.flatMap(({ id, spans }) =>
      [...new Set(spans.filter(({ status }) => status !== "ok").map(({ service }) => service))]
        .map((service) => ({ id, service }))
    );
    const sparedIds = new Set(
      [...Map.groupBy(failures, ({ service }) => service).values()]
        .flatMap((ofService) => ofService.slice(0, SPARED_FAILURES_PER_SERVICE).map(({ id }) => id))
        .slice(0, this.#capacity / 2),
    );
    const otherTraces = latestTraces.filter(({ id }) => !sparedIds.has(id));
    for (const { id, start } of otherTraces.slice(this.#capacity - sparedIds.size)) {
      this.#spansByTrace.delete(id);
      this.#changedTraceIds.delete(id);
      this.#pendingTraces.delete(id);
      this.#sentTraceIds.delete(id);
      this.#evictedUntil = Math.max(this.#evictedUntil, start);
    }
  }
}

/**
 * Whether the trace has its root span. The root may arrive last, because the calls that a handler makes are recorded
 * before the handler ends.
 */
function hasRootSpan(spans: readonly SpanView[]): boolean {
  const { from } = spans.reduce((a, b) => b.start < a.start ? b : a);
  // Also look for the caller's span, because a handler and its first call may begin in the same millisecond.
  return from === undefined ||
    spans.some(({ kind, service }) => service === from && (kind === "server" || kind === "consumer"));
}
