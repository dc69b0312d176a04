/**
 * Formats a rate for the error message of a call that a limit has refused.
 *
 * @module
 */

import type { RateAndBurst } from "../time_slots.ts";

const TIME_UNITS = [
  { seconds: 1, one: "a second", many: "seconds" },
  { seconds: 60, one: "a minute", many: "minutes" },
  { seconds: 3_600, one: "an hour", many: "hours" },
  { seconds: 86_400, one: "a day", many: "days" },
] as const;

/**
 * Returns a rate in everyday words. A rate below one per second is expressed in a longer unit of time.
 *
 * @example
 * ```ts
 * rateText({ rate: 10 / 86_400, burst: 10 }); // "10 requests a day"
 * ```
 */
export function rateText({ rate, burst }: RateAndBurst): string {
  if (rate >= 1) return `${requestCountText(rate)} a second`;
  const requestsPer = ({ seconds }: { readonly seconds: number }): number => roundToSixDigits(rate * seconds);
  // Prefer the unit in which the count equals the burst. A quota of 24 a day has a burst of 24, and must not be shown
  // as one an hour.
  const unit = TIME_UNITS.find((candidate) => requestsPer(candidate) === burst) ??
    TIME_UNITS.find((candidate) => Number.isInteger(requestsPer(candidate)));
  if (unit !== undefined) return `${requestCountText(requestsPer(unit))} ${unit.one}`;
  const period = burst / rate;
  const { seconds, many } = TIME_UNITS.findLast((candidate) => candidate.seconds <= period) ?? TIME_UNITS[0];
  return `${requestCountText(burst)} in ${roundToSixDigits(period / seconds)} ${many}`;
}

function requestCountText(count: number): string {
  return count === 1 ? "1 request" : `${roundToSixDigits(count)} requests`;
}

function roundToSixDigits(value: number): number {
  return Number(value.toPrecision(6));
}
