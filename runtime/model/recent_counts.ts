/**
 * Counts what has happened in the last minute, so that a tool that asks once learns what fails now.
 *
 * @module
 */

import { isCallersMistake } from "./call_stats.ts";

/** How far back the counts reach, and the steps in which they are forgotten, in ms. */
const WINDOW = { length: 60_000, step: 10_000 } as const;
/** A call that takes this long counts as slow, in ms. */
export const SLOW_CALL = 1_000;

/** The calls or deliveries that have ended in about the last minute. */
export interface RecentTotals {
  /** All of them. */
  requests: number;
  /** Those that failed or timed out, without the mistakes of callers. */
  errors: number;
  /** The part of the errors that are timeouts. */
  timeouts: number;
  /** Those that were refused for a mistake of the caller, as for a wrong input or a missing token. */
  refused: number;
  /** Those that succeeded after {@link SLOW_CALL} or more. */
  slow: number;
}

/** Counts in steps of ten seconds. It needs no timer, so an idle process stays idle. */
export class RecentCounts {
  #steps: (RecentTotals & { readonly until: number })[] = [];

  /**
   * Counts a call or a delivery that has ended.
   *
   * @param now The time on the steady clock, in ms.
   * @param ms How long it took.
   */
  add(now: number, status: string, ms: number = 0): void {
    let step = this.#steps[0];
    if (step === undefined || step.until <= now) {
      step = { ...noTotals(), until: now + WINDOW.step };
      this.#steps = [step, ...this.#stepsAt(now)];
    }
    step.requests++;
    if (status === "ok") step.slow += Number(ms >= SLOW_CALL);
    else if (!isCallersMistake(status)) step.errors++;
    else if (status !== "canceled") step.refused++;
    if (status === "deadline_exceeded") step.timeouts++;
  }

  /** Returns the totals at a time on the steady clock; `undefined` if nothing has ended lately. */
  totals(now: number): RecentTotals | undefined {
    const steps = this.#stepsAt(now);
    return steps.length === 0 ? undefined : sumOfTotals(steps);
  }

  #stepsAt(now: number): (RecentTotals & { readonly until: number })[] {
    return this.#steps.filter(({ until }) => until > now - WINDOW.length + WINDOW.step);
  }
}

/** Adds up totals. */
export function sumOfTotals(all: readonly RecentTotals[]): RecentTotals {
  const sum = noTotals();
  for (const totals of all) {
    for (const key of Object.keys(sum) as (keyof RecentTotals)[]) sum[key] += totals[key];
  }
  return sum;
}

function noTotals(): RecentTotals {
  return { requests: 0, errors: 0, timeouts: 0, refused: 0, slow: 0 };
}
