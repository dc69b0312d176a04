/**
 * Puts together what the processes recorded of each request.
 *
 * @module
 */

import type { SpanView, Trace } from "./model.ts";

/** Requests that are kept; a quarter more before the oldest are forgotten. */
const KEPT = 1_000;
/** Most spans of one request. */
const MOST_SPANS = 300;
/** Requests that a new page gets. */
const FIRST = 200;
/** Looks after which a request is shown although its first handler still runs. */
const PATIENCE = 10;
/** New requests a second that pages get, of each kind: people read no more. */
const NEWS = { failed: 10, slow: 5, latest: 10 } as const;

/** The latest requests. */
export class Traces {
  readonly #all = new Map<string, SpanView[]>();
  #changed = new Set<string>();
  /** Requests that are not shown yet, with how often they were looked at. */
  readonly #waiting = new Map<string, number>();
  readonly #shown = new Set<string>();
  #unnamed = 0;
  /** Requests that began before are forgotten, in ms since the epoch. Other processes may still send their parts. */
  #forgotten = 0;

  /** Adds what a process recorded. */
  add(trace: string, span: SpanView): void {
    const id = trace === "" ? `-${++this.#unnamed}` : trace;
    let spans = this.#all.get(id);
    if (spans === undefined) {
      if (span.start <= this.#forgotten) return;
      this.#all.set(id, spans = []);
    }
    const known = spans.findIndex((other) =>
      other.kind === span.kind && other.start === span.start && other.endpoint === span.endpoint &&
      other.id === span.id
    );
    if (known < 0 && spans.length < MOST_SPANS) spans.push(span);
    // A failed call arrives twice, and only one copy has the payload.
    else if (known >= 0 && span.hasPayload) spans[known] = span;
    else return;
    this.#changed.add(id);
    if (this.#all.size > KEPT * 1.25) this.#forget();
  }

  /** The requests that pages get now: those that they have and that changed, and some of the new ones. */
  take(): readonly Trace[] {
    const known = [...this.#changed].filter((id) => this.#shown.has(id));
    const fresh: string[] = [];
    for (const [id, looks] of this.#waiting) {
      if (looks < PATIENCE && !isWhole(this.#all.get(id)!)) this.#waiting.set(id, looks + 1);
      else {
        this.#waiting.delete(id);
        fresh.unshift(id);
      }
    }
    for (const id of this.#changed) {
      // Each process sends its part at its own time: wait for the next look.
      if (!this.#shown.has(id) && !fresh.includes(id) && !this.#waiting.has(id)) this.#waiting.set(id, 0);
    }
    this.#changed = new Set();
    const failed = fresh.filter((id) => this.#all.get(id)!.some(({ status }) => status !== "ok"));
    const slow = fresh.toSorted((a, b) => this.#time(b) - this.#time(a));
    const chosen = [
      ...failed.slice(0, NEWS.failed),
      ...slow.slice(0, NEWS.slow),
      ...fresh.slice(0, NEWS.latest),
      // A developer looks for one particular call.
      ...fresh.filter((id) => this.#all.get(id)!.some(({ hasPayload }) => hasPayload)).slice(0, FIRST),
    ];
    for (const id of chosen) this.#shown.add(id);
    return [...new Set([...known, ...chosen])].map((id) => this.#trace(id));
  }

  /** The latest requests that pages have, for a new page. */
  get latest(): readonly Trace[] {
    return [...this.#shown].slice(-FIRST).map((id) => this.#trace(id));
  }

  #trace(id: string): Trace {
    return { id, spans: this.#all.get(id)!.toSorted((a, b) => a.start - b.start) };
  }

  #time(id: string): number {
    return Math.max(...this.#all.get(id)!.map(({ ms }) => ms));
  }

  #forget(): void {
    const startOf = (spans: readonly SpanView[]) => Math.min(...spans.map(({ start }) => start));
    const sorted = [...this.#all].map(([id, spans]) => ({ id, start: startOf(spans) })).sort((a, b) =>
      a.start - b.start
    );
    for (const { id, start } of sorted.slice(0, -KEPT)) {
      this.#all.delete(id);
      this.#changed.delete(id);
      this.#waiting.delete(id);
      this.#shown.delete(id);
      this.#forgotten = start;
    }
  }
}

/** Whether the first span is known: a call that a handler made is recorded before the handler has ended. */
function isWhole(spans: readonly SpanView[]): boolean {
  const first = spans.reduce((a, b) => b.start < a.start ? b : a);
  return first.from === undefined;
}
