/**
 * Converts the nodes' cumulative counters into rates per second.
 *
 * @module
 */

import { quantile } from "../../cli/view/duration.ts";
import type { Point } from "./model.ts";
import type { EndpointCounts } from "../stats.ts";

/** The number of data points that are retained: one a second for two minutes. */
export const HISTORY_POINTS = 120;
/**
 * The number of polls over which latencies and rates are computed. One second is too short: with few calls, the slowest
 * 1 % would be a single call.
 */
const WINDOW_POLLS = 10;

/**
 * Returns how much a counter has grown since the last poll. A lower value means that the process has restarted and
 * counts from 0.
 */
function counterIncrease(now: number, before: number): number {
  return now >= before ? now - before : now;
}

/** Sums the counters of several nodes into one data point per poll, for each key such as `shop.orders Orders.Place`. */
export class PointAggregator {
  readonly #previousCounts = new Map<string, EndpointCounts>();
  readonly #latenciesByKey = new Map<string, (readonly number[])[]>();
  #currentSums = new Map<string, { rate: number; errors: number; latency: number[] }>();
  #seenCounters = new Set<string>();
  #buckets: readonly number[] = [];

  /**
   * Adds the counts of one node.
   *
   * @param counterId Identifies the counter by its node and endpoint.
   * @param options `to` has the keys that the counts are added to. `seconds` is the time since the last poll. `share`
   *   is the number of nodes that this node represents, if only a sample is polled.
   */
  add(counterId: string, counts: EndpointCounts, options: {
    readonly to: readonly string[];
    readonly seconds: number;
    readonly buckets: readonly number[];
    readonly share: number;
  }): void {
    const previousCounts = this.#previousCounts.get(counterId);
    this.#previousCounts.set(counterId, counts);
    this.#seenCounters.add(counterId);
    if (options.buckets.length > 0) this.#buckets = options.buckets;
    if (previousCounts === undefined) return;
    const rateFactor = options.share / options.seconds;
    const latencyCounts = counts.latency.map((count, at) =>
      counterIncrease(count, previousCounts.latency[at] ?? 0)
    );
    for (const key of options.to) {
      const sum = this.#currentSums.getOrInsert(key, { rate: 0, errors: 0, latency: [] });
      sum.rate += counterIncrease(counts.requests, previousCounts.requests) * rateFactor;
      sum.errors += counterIncrease(counts.errors, previousCounts.errors) * rateFactor;
      for (const [at, count] of latencyCounts.entries()) sum.latency[at] = (sum.latency[at] ?? 0) + count;
    }
  }

  /** Ends the current poll, and returns a data point for each key that had calls. */
  take(): Record<string, Point> {
    const points: Record<string, Point> = {};
    for (const key of new Set([...this.#currentSums.keys(), ...this.#latenciesByKey.keys()])) {
      const { rate, errors, latency } = this.#currentSums.get(key) ?? { rate: 0, errors: 0, latency: [] };
      const recentLatencies = [...this.#latenciesByKey.get(key) ?? [], latency].slice(-WINDOW_POLLS);
      const histogram = sumHistograms(recentLatencies);
      const latencyAt = (q: number) => roundToThreeDigits(quantile(histogram, this.#buckets, q) ?? null);
      if (histogram.some((count) => count > 0)) this.#latenciesByKey.set(key, recentLatencies);
      else this.#latenciesByKey.delete(key);
      if (rate > 0 || this.#latenciesByKey.has(key)) {
        points[key] = [roundToThreeDigits(rate), roundToThreeDigits(errors), latencyAt(0.5), latencyAt(0.99)];
      }
    }
    this.#currentSums = new Map();
    for (const counterId of this.#previousCounts.keys()) {
      if (!this.#seenCounters.has(counterId)) this.#previousCounts.delete(counterId);
    }
    this.#seenCounters = new Set();
    return points;
  }
}

/** A rate of calls or events per second, and how many of them fail per second. */
export interface Rate {
  readonly rate: number;
  readonly errors: number;
  /** The total number of calls or events in the time window that the rate covers. */
  readonly count: number;
}

/**
 * Sums the counters of several nodes into rates over the last ten seconds. The rates are grouped by names, such as
 * those of the caller and the callee.
 *
 * @example
 * ```ts
 * const calls = new RateAggregator<"from" | "to">();
 * calls.add({ from: "orders", to: "users" }, { requests: 5, errors: 0 }, { node: "1", time: clock.now(), share: 1 });
 * calls.all; // [{ from: "orders", to: "users", rate: 0, errors: 0, count: 0 }]
 * ```
 */
export class RateAggregator<N extends string> {
  readonly #readingsByCounter = new Map<
    string,
    { readonly time: number; readonly requests: number; readonly errors: number }[]
  >();
  #currentSums = new Map<string, Readonly<Record<N, string>> & Rate>();
  #pollTime = -Infinity;

  /**
   * Adds one reading of a counter.
   *
   * @param options `node` is the node that has the counter. `time` is the time of the poll, in ms; a new time starts
   *   new sums. `before` is the time of the node's previous poll; a counter that has appeared since then started at 0.
   *   `share` is the number of nodes that this node represents.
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
    if (time !== this.#pollTime) this.#beginPoll(time);
    const key = Object.values(names).join(" ");
    const counterKey = `${node} ${key}`;
    let readings = this.#readingsByCounter.get(counterKey) ??
      (before === undefined ? [] : [{ time: before, requests: 0, errors: 0 }]);
    // A counter that went down means that the process has restarted, so discard the earlier readings.
    if (readings.length > 0 && readings.at(-1)!.requests > requests) readings = [];
    readings = [...readings, { time, requests, errors }].slice(-WINDOW_POLLS - 1);
    this.#readingsByCounter.set(counterKey, readings);
    const [oldestReading] = readings;
    const rateFactor = time > oldestReading!.time ? share * 1_000 / (time - oldestReading!.time) : 0;
    const { rate, errors: failing, count } = this.#currentSums.get(key) ?? { rate: 0, errors: 0, count: 0 };
    this.#currentSums.set(key, {
      ...names,
      rate: rate + (requests - oldestReading!.requests) * rateFactor,
      errors: failing + (errors - oldestReading!.errors) * rateFactor,
      count: count + (requests - oldestReading!.requests) * share,
    });
  }

  /** The summed rates of the latest poll. */
  get all(): readonly (Readonly<Record<N, string>> & Rate)[] {
    return [...this.#currentSums.values()];
  }

  #beginPoll(time: number): void {
    for (const [key, readings] of this.#readingsByCounter) {
      if (readings.at(-1)!.time < this.#pollTime) this.#readingsByCounter.delete(key);
    }
    this.#pollTime = time;
    this.#currentSums = new Map();
  }
}

function sumHistograms(histograms: readonly (readonly number[])[]): readonly number[] {
  const sum: number[] = [];
  for (const counts of histograms) {
    for (const [at, count] of counts.entries()) sum[at] = (sum[at] ?? 0) + count;
  }
  return sum;
}

/** Rounds a number to three significant digits, because the pages show no more. */
export function roundToThreeDigits<T extends number | null>(value: T): T {
  return value === null ? value : Number(value.toPrecision(3)) as T;
}
