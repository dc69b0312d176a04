/**
 * Adapts the flow-control window of a stream at its receiver. A stream transfers at most one window per round trip, so
 * the window grows while it limits the speed of a distant peer. It shrinks again when the stream gets slower.
 *
 * @module
 */

import { LIMITS } from "../../base/model/policy.ts";
import type { WireOptions } from "./limits.ts";

/** The largest window of a stream, in bytes. */
export const LARGEST_WINDOW = 4_194_304;
/**
 * The shortest round-trip time at which a window may grow, in ms. With a shorter round trip, the default window already
 * allows more than 50 MB/s.
 */
export const DISTANT = 5;
/**
 * A window doubles if a whole window is read within `grows` round trips. It shrinks if reading takes more than
 * `shrinks` round trips.
 */
const ROUND_TRIP_THRESHOLDS = { grows: 2, shrinks: 4 };
/** The fraction of the limit `held` by which all windows of a connection together may grow. */
const GROWTH_BUDGET_FRACTION = 1 / 16;

/** The budget for growth that all stream windows of one connection share. */
export class WindowBudget {
  /** Number of bytes by which the windows may still grow. */
  left: number;

  /** The budget is 0 if the user has changed the window size, because only the default window grows. */
  constructor({ window, held }: Partial<Pick<WireOptions, "window">> & Pick<WireOptions, "held">) {
    this.left = window === LIMITS.window ? Math.floor(held * GROWTH_BUDGET_FRACTION) : 0;
  }
}

/**
 * Tracks the number of bytes by which one stream's window has grown beyond the default. Times are in ms on the
 * monotonic clock.
 */
export class WindowGrowth {
  bytes = 0;
  /**
   * Whether the reader has had to wait for a message since it began to read the current window. If it has not, more
   * credit would not help.
   */
  readerWaited = false;
  readonly #budget: WindowBudget;
  /** When the reader began to read the current window, and how many of its bytes are read. */
  #windowStartedAt: number;
  #bytesRead = 0;

  constructor(budget: WindowBudget, now: number) {
    this.#budget = budget;
    this.#windowStartedAt = now;
  }

  /**
   * Returns the credit to grant for bytes that were read: more than those bytes if the window grows, and less if it
   * shrinks.
   *
   * @param times `rtt`: the shortest round trip so far. Longer round trips include time in queues, which a larger
   *   window would only increase.
   */
  creditFor(read: number, { now, rtt }: { readonly now: number; readonly rtt: number }): number {
    const budget = this.#budget;
    const window = LIMITS.window + this.bytes;
    const roundTrips = (now - this.#windowStartedAt) / rtt;
    let windowChange = roundTrips > ROUND_TRIP_THRESHOLDS.shrinks ? -Math.min(read, this.bytes) : 0;
    this.#bytesRead += read;
    if (this.#bytesRead >= window) {
      if (this.readerWaited && roundTrips < ROUND_TRIP_THRESHOLDS.grows) {
        windowChange = Math.min(window, LARGEST_WINDOW - window, budget.left);
      }
      this.#windowStartedAt = now;
      this.#bytesRead = 0;
      this.readerWaited = false;
    }
    this.bytes += windowChange;
    budget.left -= windowChange;
    return read + windowChange;
  }

  /** Returns the window's growth to the budget. Call it when the stream has ended. */
  close(): void {
    this.#budget.left += this.bytes;
    this.bytes = 0;
  }
}
