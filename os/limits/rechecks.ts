/**
 * Brings waiting events back before their time, to see whether they can pass sooner.
 *
 * A broker cannot recall an event that it has postponed. But if each event came back every few seconds, the cost of a backlog
 * would grow with the square of its size. So a node spends a fixed number of deliveries a second on rechecks, for all keys of
 * a limit together, and the events of a large backlog take turns.
 *
 * @module
 */

import type { Clock } from "../../runtime/system/clock.ts";
import type { GateRate } from "./gate.ts";

/** The shortest time until a recheck, in ms. */
const PAUSE = 10_000;
/** Rechecks a second, unless the rate of the limit is higher. */
const RECHECKS_PER_SECOND = 50;

/** The rechecks of one limit on one node. Times are in ms since the epoch. */
export class Rechecks {
  readonly #spacing: number;
  #last = 0;

  constructor(pace: GateRate | undefined) {
    this.#spacing = 1_000 / Math.max(RECHECKS_PER_SECOND, pace?.rate ?? 0);
  }

  /** Returns the latest time for which an event waits without a recheck. A recheck shortly before would gain too little. */
  horizon(clock: Clock): number {
    return this.#next(clock) + PAUSE / 2;
  }

  /** Returns when an event comes again that has to wait until a time: at that time, or earlier for a recheck. */
  returnOf(until: number, clock: Clock): number {
    if (until <= this.horizon(clock)) return until;
    this.#last = this.#next(clock);
    return this.#last;
  }

  #next(clock: Clock): number {
    // Rechecks are routine work, which must not make days on a virtual clock slow.
    const pause = Math.max(PAUSE, clock.slack?.() ?? 0);
    return Math.max(clock.wall() + pause, this.#last + this.#spacing);
  }
}
