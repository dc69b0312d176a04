/**
 * Computes when `Deno.cron` must wake a job. Each call is billed, and Deno supports only whole minutes in UTC. An extra
 * call does no harm, because the job's own schedule decides whether the job runs. So the day fields of a schedule are
 * ignored, and a job whose schedule this module cannot parse is woken every minute.
 *
 * @module
 */

import type { JobScheduleSpec } from "../../../os/sync/every.ts";

/** A minute, in ms. */
export const MINUTE = 60_000;
const DAY = 1_440 * MINUTE;
const WEEK = 7 * DAY;

/** The times of day at which a job is woken: every combination of a set of minutes and a set of hours. */
export class WakeTimes {
  readonly #minutes: ReadonlySet<number>;
  readonly #hours: ReadonlySet<number>;

  /** @param now The current time. Every UTC offset that the job's time zone has in the following year is covered. */
  constructor(job: JobScheduleSpec | undefined, now: number) {
    const times = (job && timesOfDay(job, now)) ?? inclusiveRange(0, DAY - 1, MINUTE);
    this.#minutes = new Set(times.map((time) => new Date(time).getUTCMinutes()));
    this.#hours = new Set(times.map((time) => new Date(time).getUTCHours()));
  }

  /** The schedule for `Deno.cron`. */
  get expression(): string {
    const formatField = (values: ReadonlySet<number>, possibleCount: number): string =>
      values.size === possibleCount ? "*" : [...values].sort((a, b) => a - b).join(",");
    return `${formatField(this.#minutes, 60)} ${formatField(this.#hours, 24)} * * *`;
  }

  /** Whether the job is woken in every minute of the day. */
  get isEveryMinute(): boolean {
    return this.#minutes.size === 60 && this.#hours.size === 24;
  }

  /** Returns the latest wake time at or before a given time, in ms since the epoch. */
  latest(time: number): number {
    for (let start = time - time % MINUTE;; start -= MINUTE) {
      const date = new Date(start);
      if (this.#minutes.has(date.getUTCMinutes()) && this.#hours.has(date.getUTCHours())) return start;
    }
  }
}

/**
 * Returns the times of day at which a job may be due, in ms from midnight in UTC. Returns `undefined` if it may be due
 * at any time.
 */
function timesOfDay({ when, timezone = "UTC" }: JobScheduleSpec, now: number): number[] | undefined {
  if (typeof when === "number") {
    const step = greatestCommonDivisor(when, DAY);
    return step < MINUTE ? undefined : inclusiveRange(0, DAY - 1, step);
  }
  // Parse the expression here instead of with `croner`, which is optional and loads asynchronously. Deno needs the
  // schedule at once.
  const fields = when.trim()
    .replace(/^@hourly$/i, "0 * * * *")
    .replace(/^@(daily|midnight|weekly|monthly|yearly|annually)$/i, "0 0 * * *")
    .split(/\s+/);
  if (fields.length < 5) return undefined;
  // An expression with more than five fields begins with the seconds, so skip them.
  const [minuteField, hourField] = fields.length === 5 ? fields : fields.slice(1);
  const minutes = cronFieldValuesOf(minuteField!, 59);
  const localTimes = cronFieldValuesOf(hourField!, 23).flatMap((hour) =>
    minutes.map((minute) => (hour * 60 + minute) * MINUTE)
  );
  return timezone === "UTC" ? localTimes : toUtcTimesOfDay(localTimes, timezone, now);
}

/** Returns the values that a field of a cron expression matches, or all from 0 to `highest` if its syntax is unknown. */
function cronFieldValuesOf(field: string, highest: number): number[] {
  return field.split(",").flatMap((part) => {
    if (/^\d\d?$/.test(part)) return [Number(part)];
    const [, from = 0, to = highest, step = 1] = /^(?:\*|(\d\d?)-(\d\d?))(?:\/([1-9]\d?))?$/.exec(part) ?? [];
    return Number(from) <= Number(to)
      ? inclusiveRange(Number(from), Number(to), Number(step))
      : inclusiveRange(0, highest, 1);
  });
}

/**
 * Converts local times of day to all UTC times of day on which they fall during a year. Returns `undefined` if the time
 * zone is unknown.
 */
function toUtcTimesOfDay(localTimes: readonly number[], timeZone: string, now: number): number[] | undefined {
  let timeFormat: Intl.DateTimeFormat;
  try {
    timeFormat = new Intl.DateTimeFormat("en", {
      timeZone,
      hourCycle: "h23",
      hour: "2-digit",
      minute: "2-digit",
    });
  } catch {
    // Ignore the invalid time zone here, because the start of the service reports it.
    return undefined;
  }
  const offsetAt = (time: number): number => {
    const [hour, minute] = timeFormat.format(time).split(":").map(Number);
    return withinDay((hour! * 60 + minute!) * MINUTE - time);
  };
  const weeklyTimestamps = inclusiveRange(now - withinDay(now), now + 53 * WEEK, WEEK);
  const times = [...new Set(weeklyTimestamps.map(offsetAt))].flatMap((offset) =>
    localTimes.map((time) => time - offset)
  );
  for (const weeklyTimestamp of weeklyTimestamps) {
    const offsetBefore = offsetAt(weeklyTimestamp);
    const skippedDuration = withinDay(offsetAt(weeklyTimestamp + WEEK) - offsetBefore);
    if (skippedDuration === 0 || skippedDuration > DAY / 2) continue;
    // The clocks go forward in this week. A local time that the change skips is due at the moment of the change, so
    // find that moment.
    let changeAt = weeklyTimestamp;
    for (const step of [DAY, 60 * MINUTE, MINUTE]) {
      while (offsetAt(changeAt + step - MINUTE) === offsetBefore) changeAt += step;
    }
    if (localTimes.some((time) => withinDay(time - offsetBefore - changeAt) < skippedDuration)) {
      times.push(changeAt);
    }
  }
  return times;
}

function withinDay(time: number): number {
  return (time % DAY + DAY) % DAY;
}

function inclusiveRange(first: number, last: number, step: number): number[] {
  return Array.from({ length: Math.floor((last - first) / step) + 1 }, (_, index) => first + index * step);
}

function greatestCommonDivisor(a: number, b: number): number {
  return b === 0 ? a : greatestCommonDivisor(b, a % b);
}
