/**
 * Counts latencies in buckets.
 *
 * @module
 */

/** Upper bounds of the buckets, in seconds: Prometheus' defaults, and two smaller ones for calls within a host. */
export const LATENCY_BUCKETS: readonly number[] = [
  0.0005,
  0.001,
  0.0025,
  0.005,
  0.01,
  0.025,
  0.05,
  0.1,
  0.25,
  0.5,
  1,
  2.5,
  5,
  10,
];

/**
 * A histogram of call durations.
 *
 * @example
 * ```ts
 * const latency = new Latency();
 * latency.observe(3);
 * latency.count; // 1
 * ```
 */
export class Latency {
  /** Counts for each bucket of {@link LATENCY_BUCKETS}; the last is for values above all of them. */
  readonly counts: Uint32Array = new Uint32Array(LATENCY_BUCKETS.length + 1);
  /** Sum of all durations, in seconds. */
  sum = 0;

  /** Number of recorded durations. */
  get count(): number {
    let all = 0;
    for (const count of this.counts) all += count;
    return all;
  }

  /**
   * Records a duration.
   *
   * @param ms Duration in milliseconds. A negative one counts as 0.
   */
  observe(ms: number): void {
    const seconds = ms > 0 ? ms / 1_000 : 0;
    let bucket = 0;
    while (bucket < LATENCY_BUCKETS.length && seconds > LATENCY_BUCKETS[bucket]!) bucket++;
    this.counts[bucket]!++;
    this.sum += seconds;
  }
}
