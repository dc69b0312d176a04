/**
 * Decides which writes of the `postgres` store also sweep, and where each sweep begins.
 *
 * A sweep marks expired entries as deleted, and removes the deleted entries that watches no longer need. Swept rows
 * stay in the index on `expires` until the next vacuum, so each sweep continues where the previous sweep ended.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import { MAX_SWEPT_ROWS } from "./sql.ts";

/**
 * A write also sweeps once `every` ms have passed, or after `steps` steps that may each leave a row to sweep. An
 * expired entry needs two sweeps: the first marks it as deleted, and the second removes it.
 */
const SWEEP_THRESHOLDS = { every: 1_000, steps: MAX_SWEPT_ROWS / 4 } as const;
/**
 * How far before the end of the previous sweep a sweep begins, in ms. The overlap is needed because a commit may become
 * visible after its rows have expired.
 */
const SWEEP_OVERLAP = 1_000;
/**
 * The time between two sweeps that begin at the start of the index, in ms. These sweeps find the rows that were locked,
 * restored or committed late.
 */
const FULL_SWEEP_INTERVAL = 60_000;

/** Schedules the sweeps of one writer. */
export class SweepSchedule {
  readonly #clock: Clock;
  #dueAt = -Infinity;
  #nextFullSweepAt = -Infinity;
  #stepsSinceSweep = 0;
  /** The expiry time at which the next sweep begins, in ms since the epoch on the server's clock. */
  #sweepStartExpiry = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether the next write must sweep. */
  get isDue(): boolean {
    return this.#clock.now() >= this.#dueAt || this.#stepsSinceSweep >= SWEEP_THRESHOLDS.steps;
  }

  /** Counts steps that may leave a row to sweep, for a write that does not sweep itself. */
  count(steps: number): void {
    this.#stepsSinceSweep += steps;
  }

  /** Makes the next write sweep, beginning no later than at `from`, which is a time on the server's clock. */
  request(from: number): void {
    this.#sweepStartExpiry = Math.min(this.#sweepStartExpiry, from);
    this.#dueAt = -Infinity;
  }

  /** Records that a write is about to sweep, and returns the expiry time at which the sweep begins. */
  begin(): number {
    const now = this.#clock.now();
    this.#dueAt = now + SWEEP_THRESHOLDS.every;
    this.#stepsSinceSweep = 0;
    if (now >= this.#nextFullSweepAt) {
      this.#nextFullSweepAt = now + FULL_SWEEP_INTERVAL;
      this.#sweepStartExpiry = 0;
    }
    return this.#sweepStartExpiry;
  }

  /** Records the result of a sweep. If the sweep has reached its row limit, the next write continues it. */
  end({ swept, reached }: Readonly<Record<"swept" | "reached", number>>): void {
    const isBehind = swept >= MAX_SWEPT_ROWS;
    this.#sweepStartExpiry = isBehind ? reached : reached - SWEEP_OVERLAP;
    if (isBehind) this.#dueAt = -Infinity;
  }
}
