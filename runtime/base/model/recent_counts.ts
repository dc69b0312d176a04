/**
 * Counts the calls and deliveries of the last minute, so that a tool can see what is failing now with a single query.
 *
 * @module
 */

import { isCallersMistake } from "./call_stats.ts";

/** The length of the sliding window, and the size of the steps in which old counts expire, in ms. */
const SLIDING_WINDOW = { length: 60_000, step: 10_000 } as const;
/** The duration from which a call counts as slow, in ms. */
export const SLOW_CALL_THRESHOLD = 1_000;

/** Counts of the calls or deliveries that have ended in about the last minute. */
export interface RecentTotals {
  /** The number of all calls or deliveries. */
  requests: number;
  /** The number that failed or timed out, not counting mistakes of callers. */
  errors: number;
  /** The number of timeouts. They are included in `errors`. */
  timeouts: number;
  /** The number that were rejected because of a mistake of the caller, such as invalid input or a missing token. */
  refused: number;
  /** The number that succeeded, but took {@link SLOW_CALL_THRESHOLD} or longer. */
  slow: number;
}

/**
 * Counts calls or deliveries in a sliding window with steps of ten seconds. It needs no timer, so an idle process stays
 * idle.
 */
export class RecentCounts {
  #totalsPerTimeStep: (RecentTotals & { readonly until: number })[] = [];

  /**
   * Counts a call or a delivery that has ended.
   *
   * @param now The time on the monotonic clock, in ms.
   * @param ms How long the call or delivery took.
   */
  add(now: number, status: string, ms: number = 0): void {
    let timeStepTotals = this.#totalsPerTimeStep[0];
    if (timeStepTotals === undefined || timeStepTotals.until <= now) {
      timeStepTotals = { ...emptyTotals(), until: now + SLIDING_WINDOW.step };
      this.#totalsPerTimeStep = [timeStepTotals, ...this.#stepsAt(now)];
    }
    timeStepTotals.requests++;
    if (status === "ok") timeStepTotals.slow += Number(ms >= SLOW_CALL_THRESHOLD);
    else if (!isCallersMistake(status)) timeStepTotals.errors++;
    else if (status !== "canceled") timeStepTotals.refused++;
    if (status === "deadline_exceeded") timeStepTotals.timeouts++;
  }

  /** Returns the totals at a time on the monotonic clock, or `undefined` if nothing has ended in the last minute. */
  totals(now: number): RecentTotals | undefined {
    const steps = this.#stepsAt(now);
    return steps.length === 0 ? undefined : sumOfTotals(steps);
  }

  #stepsAt(now: number): (RecentTotals & { readonly until: number })[] {
    return this.#totalsPerTimeStep.filter(({ until }) =>
      until > now - SLIDING_WINDOW.length + SLIDING_WINDOW.step
    );
  }
}

/** Adds up totals. */
export function sumOfTotals(totalsList: readonly RecentTotals[]): RecentTotals {
  const sum = emptyTotals();
  for (const totals of totalsList) {
    for (const key of Object.keys(sum) as (keyof RecentTotals)[]) sum[key] += totals[key];
  }
  return sum;
}

function emptyTotals(): RecentTotals {
  return { requests: 0, errors: 0, timeouts: 0, refused: 0, slow: 0 };
}
