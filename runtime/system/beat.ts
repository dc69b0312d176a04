/**
 * Lets the polls of a process fall on the same moments, so that a database can answer them with one statement.
 *
 * @module
 */

import type { Clock } from "./clock.ts";

/** A timer may fire so much too early, in ms. The beat that it was set for then counts as past. */
const EARLY = 2;

/** The period of the polls of an idle process that saves statements, in ms. */
export const SLOW_BEAT = 5_000;

/** The clocks of the processes that save statements. */
const SAVING = new WeakSet<Clock>();
/** When each process first asked. A common origin would make all nodes poll at once. */
const ORIGINS = new WeakMap<Clock, number>();

/**
 * Returns the time until the next beat, in ms: the next multiple of a period, counted from a moment that all polls of the
 * process share. On a virtual clock, which has no load to save, returns the period.
 */
export function untilBeat(clock: Clock, period: number): number {
  if (clock.virtual) return period;
  const now = clock.now();
  if (!ORIGINS.has(clock)) ORIGINS.set(clock, now);
  return period - (now - ORIGINS.get(clock)! + EARLY) % period + EARLY;
}

/** Declares that the database of a process bills each statement, and has few connections. Call it before anything connects. */
export function saveStatements(clock: Clock): void {
  SAVING.add(clock);
}

/** Whether {@link saveStatements} was called for a process. */
export function savesStatements(clock: Clock): boolean {
  return SAVING.has(clock);
}

/** Returns the period for a poll that finds only what a failed process has left behind, in ms. */
export function idlePeriod(clock: Clock, usual: number): number {
  return SAVING.has(clock) ? SLOW_BEAT : usual;
}
