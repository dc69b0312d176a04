/**
 * Decides which writes of the store `postgres` also sweep, and where each sweep begins.
 *
 * A sweep marks expired entries as deleted, and removes the deleted entries that watches no longer need. Its rows stay in the
 * index of `expires` until the next vacuum, so a sweep continues where the last sweep has ended.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";
import { SWEPT } from "./sql.ts";

/**
 * A write sweeps after this many ms, or after this many steps that may leave a row to sweep. An expired entry needs two sweeps:
 * the first marks it as deleted, and the second removes it.
 */
const SWEEP = { every: 1_000, steps: SWEPT / 4 } as const;
/** How far a sweep reaches back before the end of the last sweep, in ms. A commit may become visible after its rows have expired. */
const OVERLAP = 1_000;
/** Time between two sweeps from the start of the index, in ms. They find the rows that were locked, restored or committed late. */
const RESTART = 60_000;

/** The sweeps of one writer. */
export class Sweeps {
  readonly #clock: Clock;
  #dueAt = -Infinity;
  #restartAt = -Infinity;
  #steps = 0;
  /** Where the next sweep begins, in ms since 1970 on the server's clock. */
  #from = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether the next write must sweep. */
  get isDue(): boolean {
    return this.#clock.now() >= this.#dueAt || this.#steps >= SWEEP.steps;
  }

  /** Counts the steps of a write without a sweep that may leave a row to sweep. */
  count(steps: number): void {
    this.#steps += steps;
  }

  /** Makes the next write sweep, from a time on the server's clock or earlier. */
  request(from: number): void {
    this.#from = Math.min(this.#from, from);
    this.#dueAt = -Infinity;
  }

  /** Notes that a write sweeps, and returns where the sweep begins. */
  begin(): number {
    const now = this.#clock.now();
    this.#dueAt = now + SWEEP.every;
    this.#steps = 0;
    if (now >= this.#restartAt) {
      this.#restartAt = now + RESTART;
      this.#from = 0;
    }
    return this.#from;
  }

  /** Takes the result of a sweep. If it has left rows, the next write continues at once. */
  end({ swept, reached }: Readonly<Record<"swept" | "reached", number>>): void {
    const isBehind = swept >= SWEPT;
    this.#from = isBehind ? reached : reached - OVERLAP;
    if (isBehind) this.#dueAt = -Infinity;
  }
}
