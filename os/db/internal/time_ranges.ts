/**
 * Ranges of dates that are stored as texts of any precision, such as those of `z.iso.datetime()`.
 *
 * A store compares texts, and `…:00Z` follows `…:00.5Z`. So the store is asked for whole seconds, and the rows of the
 * first and the last second are tested here.
 *
 * @module
 */

import type { DbCondition, DbValue } from "../../store/db.ts";
import { matchesCondition } from "../../store/search.ts";

/** Matches a time in UTC, and captures its text up to the minute, its second, and the fraction without last zeros. */
const UTC_TIME = /^(\d{4}-\d\d-\d\dT\d\d:\d\d)(:\d\d)?(?:\.(\d*?)0*)?(?:Z|[+-]00:?00)$/;

/** A condition with the bounds `from` and `to`. */
export type Range = Exclude<DbCondition, { readonly in: unknown }>;

/** Whether a condition is a range with a bound that is a whole time, and not only the beginning of one. */
export function isTimeRange(condition: DbCondition): condition is Range {
  return !("in" in condition) &&
    [condition.from, condition.to].some((bound) => secondOf(bound) !== undefined);
}

/** Whether a value is in a range, if times are compared as times. */
export function isInTimeRange(value: DbValue, { field, from, to }: Range): boolean {
  const range = { field, from: sortableOf(from), ...to !== undefined && { to: sortableOf(to) } };
  return matchesCondition(sortableOf(value), range);
}

/** Returns a range that also has all other texts of its first and its last second. */
export function toWholeSeconds(range: Range): Range {
  const [first, last] = [secondOf(range.from), secondOf(range.to)];
  return { ...range, ...first !== undefined && { from: first }, ...last !== undefined && { to: `${last}Z` } };
}

/** Returns the parts of {@link toWholeSeconds} that are in its first and in its last second. */
export function edgesOf(range: Range): Range[] {
  const { field, from, to } = toWholeSeconds(range);
  const seconds = new Set(
    [secondOf(range.from), secondOf(range.to)].filter((second) => second !== undefined),
  );
  return Array.from(seconds, (second) => ({
    field,
    from: String(from) > second ? from : second,
    to: to !== undefined && String(to) < `${second}Z` ? to : `${second}Z`,
  }));
}

/** Returns the text of a time up to its second, or its minute if it has none. Any other value has none. */
function secondOf(value: DbValue | undefined): string | undefined {
  const [, minute, second = ""] = typeof value === "string" && UTC_TIME.exec(value) || [];
  return minute === undefined ? undefined : minute + second;
}

/** Returns a text that sorts as its time does. Any other value stays as it is. */
function sortableOf<Value extends DbValue>(value: Value): Value | string {
  const [, minute, second = ":00", fraction = ""] = typeof value === "string" && UTC_TIME.exec(value) || [];
  return minute === undefined ? value : `${minute}${second}.${fraction}`;
}
