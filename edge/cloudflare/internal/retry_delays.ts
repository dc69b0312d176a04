/**
 * The delays before muon retries failed work on Cloudflare. They grow, because Cloudflare bills each attempt.
 *
 * @module
 */

/** The delay before the first retry, in ms. */
export const MIN_RETRY_DELAY = 5_000;
/** The longest retry delay, in ms. At this delay, the 100 retries of a queue last 16 hours. */
export const MAX_RETRY_DELAY = 600_000;

/**
 * Returns the delay before the next retry, in ms. The delay equals the time since the first failure, so it doubles with
 * each attempt.
 *
 * @param failingFor The time since the first failure, in ms.
 */
export function retryDelayAfter(failingFor: number): number {
  return Math.min(MAX_RETRY_DELAY, Math.max(MIN_RETRY_DELAY, Math.ceil(failingFor)));
}
