/**
 * Formats times as `Date.prototype.toISOString` does, but several times faster, and without a `Date`.
 *
 * @module
 */

const DAY = 86_400_000;
/** The beginning of the year 0, and of the year 10,000, in ms since 1970. */
const [FIRST, END] = [-62_167_219_200_000, 253_402_300_800_000];
/** An era has 400 years, and all eras have the same length. */
const DAYS_OF_ERA = 146_097;
const ZERO = 0x30;
const DASH = 0x2d;
const COLON = 0x3a;
const DOT = 0x2e;
const T = 0x54;
const Z = 0x5a;

/** Whether a time in ms since 1970 is in the years 0 to 9999, which ISO 8601 writes without a sign. */
export function hasFourDigitYear(time: number): boolean {
  return time >= FIRST && time < END;
}

/**
 * Formats a time as ISO 8601 in UTC, with milliseconds. Days are converted to dates as in Howard Hinnant,
 * {@link https://howardhinnant.github.io/date_algorithms.html#civil_from_days | civil_from_days}.
 *
 * @param time Milliseconds since the Unix epoch. Outside of the years 0 to 9999, the result is the nearest time in them.
 *
 * @example
 * ```ts
 * isoTime(1_700_000_000_000); // "2023-11-14T22:13:20.000Z"
 * ```
 */
export function isoTime(time: number): string {
  const whole = Math.floor(Math.min(Math.max(time, FIRST), END - 1));
  const days = Math.floor(whole / DAY);
  const ms = whole - days * DAY | 0;
  // Years begin in March here, so that the leap day is their last day. Counting from an era before the year 0 keeps all
  // numbers positive.
  const sinceStart = days + 719_468 + DAYS_OF_ERA | 0;
  const era = (sinceStart / DAYS_OF_ERA | 0) - 1;
  const dayOfEra = sinceStart % DAYS_OF_ERA;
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
