/**
 * Aligns the polls of a process to common poll ticks, so that a database can serve them with one statement.
 *
 * @module
 */

import type { Clock } from "./clock.ts";
import { sharedBy } from "../util/shared.ts";

/**
 * How much too early a timer may fire, in ms. Within this tolerance, the poll tick that the timer was set for counts as
 * past.
 */
const TIMER_TOLERANCE = 2;

/** The poll interval of an idle process that minimizes its database statements, in ms. See {@link Clock.savesStatements}. */
export const SLOW_POLL_INTERVAL = 5_000;

/**
 * Returns the time until the next poll tick, in ms. Poll ticks are the multiples of `period`, counted from an origin
 * that all polls of the process share. On a virtual clock, where load does not matter, returns the whole period.
 */
export function timeUntilPollTick(clock: Clock, period: number): number {
  if (clock.virtual) return period;
  const now = clock.now();
  // Count from the first poll of the process. If all processes had the same origin, all nodes would poll at once.
  const origin = sharedBy(clock, "origin of poll ticks", () => now);
  return period - (now - origin + TIMER_TOLERANCE) % period + TIMER_TOLERANCE;
}

/**
 * Returns the interval for a poll that only looks for work that a failed process has left behind, in ms. The interval
 * is longer in a process that minimizes its database statements.
 */
export function idlePollInterval(clock: Clock, normalPeriod: number): number {
  return clock.savesStatements ? SLOW_POLL_INTERVAL : normalPeriod;
}
