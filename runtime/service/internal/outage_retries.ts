/**
 * Keeps an outage that a node knows of from using up the attempts of its events. Otherwise good events would become dead
 * letters, and later events with the same key would overtake them.
 *
 * @module
 */

import { retryDelay, STORED_RETRY } from "../../broker/rules.ts";
import type { HandleDelivery } from "../../events/events.ts";
import { type RetryPolicy, retryPolicyOf } from "../../base/model/policy.ts";
import type { System } from "../../base/system/platform.ts";
import type { Readiness } from "./readiness.ts";

/** Options of {@link postponeWhileUnready}. */
export interface OutageRetryOptions {
  /** Says whether the node is ready. */
  readonly readiness: Pick<Readiness, "failing">;
  /** The retry settings that the program has chosen for the subscription. */
  readonly retry: Partial<RetryPolicy> | undefined;
  /** The clock, and random numbers for jitter. */
  readonly system: Pick<System, "clock" | "random">;
}

/**
 * Wraps a handler so that an event is postponed if it fails while the node is not ready. A handler whose number of attempts
 * the program has chosen is returned unchanged.
 */
export function postponeWhileUnready(
  handle: HandleDelivery,
  { readiness, retry, system: { clock, random } }: OutageRetryOptions,
): HandleDelivery {
  if (retry?.attempts !== undefined) return handle;
  /** When the first event of the current outage failed, on the monotonic clock. */
  let failingSince: number | undefined;
  // The attempt's number stands still, so the delay follows the length of the outage, which each delay about doubles.
  const nextDelay = (attempt: number): number => {
    const policy = retryPolicyOf(retry, STORED_RETRY);
    const outageLength = clock.now() - (failingSince ??= clock.now());
    const failureCount = Math.max(attempt, 1 + Math.log2(1 + outageLength / Math.max(1, policy.backoff)));
    return retryDelay(policy, failureCount, random.next());
  };
  return async (delivery) => {
    if (readiness.failing === undefined) failingSince = undefined;
    try {
      const verdict = await handle(delivery);
      if (readiness.failing === undefined || !verdict || !("retry" in verdict) || verdict.counted === false) {
        return verdict;
      }
      return { retry: Math.max(verdict.retry, nextDelay(delivery.attempt)), counted: false };
    } catch (error) {
      if (readiness.failing === undefined) throw error;
      return { retry: nextDelay(delivery.attempt), counted: false };
    }
  };
}
