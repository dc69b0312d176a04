/**
 * Lets the polls of a process fall on the same moments, so that a database can answer them with one statement.
 *
 * @module
 */

import type { Clock } from "./clock.ts";

/** A timer may fire so much too early, in ms. The beat that it was set for then counts as past. */
const EARLY = 2;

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
