/**
 * Aligns the polls of a process to common poll ticks, so that a database can serve them with one statement.
 *
 * @module
 */

import type { Clock } from "./clock.ts";

/**
 * How much too early a timer may fire, in ms. Within this tolerance, the poll tick that the timer was set for counts as
 * past.
 */
const TIMER_TOLERANCE = 2;

/** The poll interval of an idle process that minimizes its database statements, in ms. See {@link saveStatements}. */
export const SLOW_POLL_INTERVAL = 5_000;

/** The clocks of the processes that minimize their database statements. */
const STATEMENT_SAVING_CLOCKS = new WeakSet<Clock>();
/**
 * For each process's clock, the time from which its poll ticks are counted: the time of its first poll. If all
 * processes had the same origin, all nodes would poll at once.
 */
const TICK_ORIGINS = new WeakMap<Clock, number>();

/**
 * Returns the time until the next poll tick, in ms. Poll ticks are the multiples of `period`, counted from an origin
 * that all polls of the process share. On a virtual clock, where load does not matter, returns the whole period.
 */
export function timeUntilPollTick(clock: Clock, period: number): number {
  if (clock.virtual) return period;
  const now = clock.now();
  if (!TICK_ORIGINS.has(clock)) TICK_ORIGINS.set(clock, now);
  return period - (now - TICK_ORIGINS.get(clock)! + TIMER_TOLERANCE) % period + TIMER_TOLERANCE;
}

/**
 * Makes a process minimize its database statements. Use it for a database that bills each statement, and allows few
 * connections. Call it before anything connects.
 */
export function saveStatements(clock: Clock): void {
  STATEMENT_SAVING_CLOCKS.add(clock);
}

/** Whether {@link saveStatements} was called for a process. */
export function savesStatements(clock: Clock): boolean {
  return STATEMENT_SAVING_CLOCKS.has(clock);
}

/**
 * Returns the interval for a poll that only looks for work that a failed process has left behind, in ms. The interval
 * is longer in a process that minimizes its database statements.
 */
export function idlePollInterval(clock: Clock, normalPeriod: number): number {
  return STATEMENT_SAVING_CLOCKS.has(clock) ? SLOW_POLL_INTERVAL : normalPeriod;
}
