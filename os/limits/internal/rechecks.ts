/**
 * Schedules rechecks: early redeliveries of postponed events, which test whether a limit can admit them sooner.
 *
 * A broker cannot recall an event that it has postponed. But if each event were redelivered every few seconds, the cost
 * of a backlog would grow with the square of its size. So a node spends a fixed number of deliveries per second on
 * rechecks, for all keys of a limit together, and the events of a large backlog are rechecked one after another.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { RateAndBurst } from "../time_slots.ts";

/** The shortest time until a postponed event is redelivered for a recheck, in ms. */
const MIN_RECHECK_DELAY = 10_000;
/** How many postponed events are rechecked per second. If the rate of the limit is higher, that rate is used. */
const RECHECKS_PER_SECOND = 50;

/**
 * Schedules the rechecks (early redeliveries of postponed events) of one limit on one node. Times are in ms since the
 * epoch.
 */
export class RecheckScheduler {
  readonly #recheckInterval: number;
  #lastRecheckAt = 0;

  constructor(pace: RateAndBurst | undefined) {
    this.#recheckInterval = 1_000 / Math.max(RECHECKS_PER_SECOND, pace?.rate ?? 0);
  }

  /**
   * Returns the latest time for which an event waits without a recheck. It is somewhat after the next possible recheck,
   * because a recheck just before the event is due would gain too little.
   */
  horizon(clock: Clock): number {
    return this.#nextRecheckTime(clock) + MIN_RECHECK_DELAY / 2;
  }

  /** Returns when to redeliver an event that has to wait until `until`: at that time, or earlier for a recheck. */
  returnOf(until: number, clock: Clock): number {
    if (until <= this.horizon(clock)) return until;
    this.#lastRecheckAt = this.#nextRecheckTime(clock);
    return this.#lastRecheckAt;
  }

  #nextRecheckTime(clock: Clock): number {
    // Wait at least the clock's slack, so that routine rechecks do not slow down a virtual clock that advances by days.
    const delay = Math.max(MIN_RECHECK_DELAY, clock.slack?.() ?? 0);
    return Math.max(clock.wall() + delay, this.#lastRecheckAt + this.#recheckInterval);
  }
}
