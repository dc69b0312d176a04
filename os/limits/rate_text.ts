/**
 * Words a rate for the caller that a limit has refused.
 *
 * @module
 */

import type { GateRate } from "./gate.ts";

const UNITS = [
  { seconds: 1, one: "a second", many: "seconds" },
  { seconds: 60, one: "a minute", many: "minutes" },
  { seconds: 3_600, one: "an hour", many: "hours" },
  { seconds: 86_400, one: "a day", many: "days" },
] as const;

/**
 * Returns a rate as people state it. A rate below one a second gets a longer unit.
 *
 * @example
 * ```ts
 * rateText({ rate: 10 / 86_400, burst: 10 }); // "10 requests a day"
 * ```
 */
export function rateText({ rate, burst }: GateRate): string {
  if (rate >= 1) return `${requests(rate)} a second`;
  const countIn = ({ seconds }: { readonly seconds: number }): number => rounded(rate * seconds);
  // A quota of 24 a day has that burst, and must not become one an hour.
  const unit = UNITS.find((one) => countIn(one) === burst) ??
    UNITS.find((one) => Number.isInteger(countIn(one)));
  if (unit !== undefined) return `${requests(countIn(unit))} ${unit.one}`;
  const period = burst / rate;
  const { seconds, many } = UNITS.findLast((one) => one.seconds <= period) ?? UNITS[0];
  return `${requests(burst)} in ${rounded(period / seconds)} ${many}`;
}

function requests(count: number): string {
  return count === 1 ? "1 request" : `${rounded(count)} requests`;
}

function rounded(value: number): number {
  return Number(value.toPrecision(6));
}
