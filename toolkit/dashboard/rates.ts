/**
 * Turns counters, which only grow, into what happened each second.
 *
 * @module
 */

import { quantile } from "../cli/view/duration.ts";
import type { Point } from "./model.ts";
import type { Counts } from "./stats.ts";

/** Points that are kept: two minutes. */
export const KEPT = 120;
/** Looks over which latencies and rates are taken: in one second, the slowest 1 % of a few calls is a single call. */
const WINDOW = 10;

/** The difference of a counter to the last look. A process that started again counts from 0. */
function grown(now: number, before: number): number {
  return now >= before ? now - before : now;
}

/** Adds up what several nodes counted, by a key such as `shop.orders Orders.Place`. */
export class Series {
  readonly #before = new Map<string, Counts>();
  readonly #latencies = new Map<string, (readonly number[])[]>();
  #now = new Map<string, { rate: number; errors: number; latency: number[] }>();
  #seen = new Set<string>();
  #buckets: readonly number[] = [];

  /**
   * Adds the counts of one node.
   *
   * @param from The counter: node and endpoint.
   * @param how `to`: the keys that it is added to. `seconds` since the last look. `share`: how many nodes it stands for.
   */
  add(from: string, counts: Counts, how: {
    readonly to: readonly string[];
    readonly seconds: number;
    readonly buckets: readonly number[];
    readonly share: number;
  }): void {
    const before = this.#before.get(from);
    this.#before.set(from, counts);
    this.#seen.add(from);
    if (how.buckets.length > 0) this.#buckets = how.buckets;
    if (before === undefined) return;
    const factor = how.share / how.seconds;
    const latency = counts.latency.map((count, at) => grown(count, before.latency[at] ?? 0));
    for (const key of how.to) {
      let sum = this.#now.get(key);
      if (sum === undefined) this.#now.set(key, sum = { rate: 0, errors: 0, latency: [] });
      sum.rate += grown(counts.requests, before.requests) * factor;
      sum.errors += grown(counts.errors, before.errors) * factor;
      for (const [at, count] of latency.entries()) sum.latency[at] = (sum.latency[at] ?? 0) + count;
    }
  }

  /** Ends a look. Returns a point for each key with calls. */
  take(): Record<string, Point> {
    const points: Record<string, Point> = {};
    for (const key of new Set([...this.#now.keys(), ...this.#latencies.keys()])) {
      const { rate, errors, latency } = this.#now.get(key) ?? { rate: 0, errors: 0, latency: [] };
      const recent = [...this.#latencies.get(key) ?? [], latency].slice(-WINDOW);
      const all = latencySum(recent);
      const time = (q: number) => rounded(quantile(all, this.#buckets, q) ?? null);
      if (all.some((count) => count > 0)) this.#latencies.set(key, recent);
      else this.#latencies.delete(key);
      if (rate > 0 || this.#latencies.has(key)) {
        points[key] = [rounded(rate), rounded(errors), time(0.5), time(0.99)];
      }
    }
    this.#now = new Map();
    for (const from of this.#before.keys()) if (!this.#seen.has(from)) this.#before.delete(from);
    this.#seen = new Set();
    return points;
  }
}

/** How many there are a second, and how many of them fail. */
export interface Rate {
  readonly rate: number;
  readonly errors: number;
  /** How many there were in the whole time that was looked at. */
  readonly count: number;
}

/**
 * Adds up what several nodes counted, by names such as those of caller and callee, as rates over the last ten seconds.
 *
 * @example
 * ```ts
 * const calls = new Rates<"from" | "to">();
 * calls.add({ from: "orders", to: "users" }, { requests: 5, errors: 0 }, { node: "1", time: clock.now(), share: 1 });
 * calls.all; // [{ from: "orders", to: "users", rate: 0, errors: 0, count: 0 }]
 * ```
 */
export class Rates<N extends string> {
  readonly #looks = new Map<
    string,
    { readonly time: number; readonly requests: number; readonly errors: number }[]
  >();
  #now = new Map<string, Readonly<Record<N, string>> & Rate>();
  #time = -Infinity;

  /**
   * Adds a look at a counter.
   *
   * @param how `node` that has the counter. `time` of the look, in ms: a later one begins a new sum. `before`: when the node was
   * looked at before; a counter that is new since then began at 0. `share`: how many nodes it stands for.
   */
  add(
    names: Readonly<Record<N, string>>,
    { requests, errors }: { readonly requests: number; readonly errors: number },
    { node, time, before, share }: {
      readonly node: string;
      readonly time: number;
      readonly before?: number | undefined;
      readonly share: number;
    },
  ): void {
    if (time !== this.#time) this.#begin(time);
    const key = Object.values(names).join(" ");
    const counter = `${node} ${key}`;
    let looks = this.#looks.get(counter) ??
      (before === undefined ? [] : [{ time: before, requests: 0, errors: 0 }]);
    // The process has started again.
    if (looks.length > 0 && looks.at(-1)!.requests > requests) looks = [];
    looks = [...looks, { time, requests, errors }].slice(-WINDOW - 1);
    this.#looks.set(counter, looks);
    const [first] = looks;
    const factor = time > first!.time ? share * 1_000 / (time - first!.time) : 0;
    const { rate, errors: failing, count } = this.#now.get(key) ?? { rate: 0, errors: 0, count: 0 };
    this.#now.set(key, {
      ...names,
      rate: rate + (requests - first!.requests) * factor,
      errors: failing + (errors - first!.errors) * factor,
      count: count + (requests - first!.requests) * share,
    });
  }

  /** The sums of the last look. */
  get all(): readonly (Readonly<Record<N, string>> & Rate)[] {
    return [...this.#now.values()];
  }

  #begin(time: number): void {
    for (const [key, looks] of this.#looks) if (looks.at(-1)!.time < this.#time) this.#looks.delete(key);
    this.#time = time;
    this.#now = new Map();
  }
}

function latencySum(all: readonly (readonly number[])[]): readonly number[] {
  const sum: number[] = [];
  for (const counts of all) for (const [at, count] of counts.entries()) sum[at] = (sum[at] ?? 0) + count;
  return sum;
}

/** A number with three digits: pages show no more. */
export function rounded<T extends number | null>(value: T): T {
  return value === null ? value : Number(value.toPrecision(3)) as T;
}
