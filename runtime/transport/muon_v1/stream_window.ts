/**
 * The window of a stream at its receiver. A stream moves at most one window in a round trip, so the window grows while
 * it is what slows down a distant peer. It shrinks again when the stream gets slower.
 *
 * @module
 */

import { LIMITS } from "../../model/policy.ts";
import type { WireOptions } from "./limits.ts";

/** The largest window of a stream, in bytes. */
export const LARGEST_WINDOW = 4_194_304;
/** The shortest round trip at which a window grows, in ms. Below it, the default window allows more than 50 MB/s. */
export const DISTANT = 5;
/** A window doubles if it is read within `grows` round trips. It shrinks if that takes more than `shrinks`. */
const ROUND_TRIPS = { grows: 2, shrinks: 4 };
/** The share of the limit `held` that the windows of a connection may grow by, together. */
const SHARE_OF_HELD = 1 / 16;

/** What the windows of one connection share. */
export class WindowBudget {
  /** Bytes that they may still grow by. */
  left: number;

  /** Only the default window grows: one that the user has set is fixed. */
  constructor({ window, held }: Partial<Pick<WireOptions, "window">> & Pick<WireOptions, "held">) {
    this.left = window === LIMITS.window ? Math.floor(held * SHARE_OF_HELD) : 0;
  }
}

/** The bytes by which the default window of one stream has grown. Times are in ms on the steady clock. */
export class WindowGrowth {
  bytes = 0;
  /** Whether the reader has found no message since it began with the current window. Otherwise more credit is no use. */
  readerWaited = false;
  readonly #budget: WindowBudget;
  /** When the reader began with the current window, and how much of it is read. */
  #since: number;
  #read = 0;

  constructor(budget: WindowBudget, now: number) {
    this.#budget = budget;
    this.#since = now;
  }

  /**
   * Returns the credit for bytes that were read: more if the window grows, and less if it shrinks.
   *
   * @param times `rtt`: the shortest round trip so far. Longer ones include queues, which a larger window would prolong.
   */
  creditFor(read: number, { now, rtt }: { readonly now: number; readonly rtt: number }): number {
    const budget = this.#budget;
    const window = LIMITS.window + this.bytes;
    const roundTrips = (now - this.#since) / rtt;
    let change = roundTrips > ROUND_TRIPS.shrinks ? -Math.min(read, this.bytes) : 0;
    this.#read += read;
    if (this.#read >= window) {
      if (this.readerWaited && roundTrips < ROUND_TRIPS.grows) {
        change = Math.min(window, LARGEST_WINDOW - window, budget.left);
      }
      this.#since = now;
      this.#read = 0;
      this.readerWaited = false;
    }
    this.bytes += change;
    budget.left -= change;
    return read + change;
  }

  /** Called when the stream has ended. */
  close(): void {
    this.#budget.left += this.bytes;
    this.bytes = 0;
  }
}
