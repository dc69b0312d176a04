/**
 * Formats times as `Date.prototype.toISOString` does, but several times faster.
 *
 * @module
 */

const DAY = 86_400_000;
/** The beginning of the year 10,000, in ms since 1970. */
const END = 253_402_300_800_000;
const ZERO = 0x30;
const DASH = 0x2d;
const COLON = 0x3a;
const DOT = 0x2e;
const T = 0x54;
const Z = 0x5a;

/**
 * Returns a time as ISO text; `undefined` if it is not in the years 1970 to 9999.
 * Source: `civil_from_days` of Howard Hinnant's date algorithms.
 *
 * @param time In whole ms since 1970.
 */
export function isoText(time: number): string | undefined {
  if (!(time >= 0 && time < END)) return undefined;
  const days = Math.floor(time / DAY);
  const ms = time - days * DAY | 0;
  // An era has 400 years. Years begin in March here, so that the leap day is their last day.
  const sinceYearZero = days + 719_468 | 0;
  const era = sinceYearZero / 146_097 | 0;
  const dayOfEra = sinceYearZero % 146_097;
  const leapDays = (dayOfEra / 1_460 | 0) - (dayOfEra / 36_524 | 0) + (dayOfEra / 146_096 | 0);
  const yearOfEra = (dayOfEra - leapDays) / 365 | 0;
  const dayOfYear = dayOfEra - (365 * yearOfEra + (yearOfEra >> 2) - (yearOfEra / 100 | 0));
  const sinceMarch = (5 * dayOfYear + 2) / 153 | 0;
  const day = dayOfYear - ((153 * sinceMarch + 2) / 5 | 0) + 1;
  const month = sinceMarch < 10 ? sinceMarch + 3 : sinceMarch - 9;
  const year = 400 * era + yearOfEra + (month <= 2 ? 1 : 0);
  const hour = ms / 3_600_000 | 0;
  const minute = (ms / 60_000 | 0) % 60;
  const second = (ms / 1_000 | 0) % 60;
  // One call makes a flat string. Joined pieces would be flattened later, which takes longer.
  // deno-fmt-ignore
  return String.fromCharCode(
    digit(year, 1_000), digit(year, 100), digit(year, 10), digit(year, 1), DASH,
    digit(month, 10), digit(month, 1), DASH,
    digit(day, 10), digit(day, 1), T,
    digit(hour, 10), digit(hour, 1), COLON,
    digit(minute, 10), digit(minute, 1), COLON,
    digit(second, 10), digit(second, 1), DOT,
    digit(ms, 100), digit(ms, 10), digit(ms, 1), Z,
  );
}

/** Returns the character code of the digit at a decimal place. */
function digit(value: number, place: number): number {
  return ZERO + (value / place | 0) % 10;
}
