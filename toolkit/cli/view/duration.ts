/**
 * Formats durations for people to read.
 *
 * @module
 */

/**
 * Formats a number of seconds in its largest whole unit.
 *
 * @example
 * ```ts
 * formatDuration(300); // "5m"
 * ```
 */
export function formatDuration(seconds: number): string {
  if (seconds < 60) return `${Math.round(seconds)}s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)}m`;
  if (seconds < 86_400) return `${Math.floor(seconds / 3_600)}h`;
  return `${Math.floor(seconds / 86_400)}d`;
}

/** Formats milliseconds with one decimal below 10, and with none otherwise: `0.4`, `25`. */
export function formatMillis(ms: number): string {
  return ms < 10 ? ms.toFixed(1) : String(Math.round(ms));
}

/**
 * Estimates a quantile of a latency histogram, in ms. It interpolates within the bucket, as Prometheus does.
 *
 * @param countsPerBucket The number of calls in each bucket. The last number counts the calls above the highest bound.
 * @param bucketUpperBounds The upper bound of each bucket, in seconds.
 * @returns `undefined` if there were no calls.
 */
export function quantile(
  countsPerBucket: readonly number[],
  bucketUpperBounds: readonly number[],
  quantileFraction: number,
): number | undefined {
  const totalCount = countsPerBucket.reduce((sum, count) => sum + count, 0);
  if (totalCount === 0) return undefined;
  let countInLowerBuckets = 0;
  for (const [index, count] of countsPerBucket.entries()) {
    const lowerBound = bucketUpperBounds[index - 1] ?? 0;
    const upperBound = bucketUpperBounds[index];
    if (countInLowerBuckets + count >= quantileFraction * totalCount && count > 0) {
      return 1_000 *
        (upperBound === undefined ? lowerBound : lowerBound +
          (upperBound - lowerBound) * (quantileFraction * totalCount - countInLowerBuckets) / count);
    }
    countInLowerBuckets += count;
  }
  return 1_000 * (bucketUpperBounds.at(-1) ?? 0);
}
