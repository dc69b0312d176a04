/**
 * The time that a suspected member has to refute. Source: `suspicion.go` of memberlist, which follows Lifeguard.
 *
 * @module
 */

import type { Clock, Timer } from "../../../system/clock.ts";
import { afterReading } from "../timers.ts";
import { LAN } from "./tuning.ts";

/** Options of {@link Suspicion}. */
export interface SuspicionOptions {
  /** Clock. */
  readonly clock: Clock;
  /** Number of live members. */
  readonly size: number;
  /** The first member that suspects. */
  readonly from: string;
  /** See `Tuning.lateTimer`. */
  readonly late: number;
  /** Called when the time is over. */
  readonly expired: () => void;
}

/** A timeout that gets shorter with each member that confirms the suspicion. */
export class Suspicion {
  readonly #options: SuspicionOptions;
  readonly #accusers: Set<string>;
  readonly #start: number;
  readonly #expected: number;
  #timer: Timer;

  constructor(options: SuspicionOptions) {
    this.#options = options;
    this.#accusers = new Set([options.from]);
    this.#start = options.clock.now();
    this.#expected = options.size - 2 < LAN.confirmations ? 0 : LAN.confirmations;
    this.#timer = this.#schedule();
  }

  /** Adds a member that also suspects. Returns whether that has shortened the timeout. */
  confirm(from: string): boolean {
    if (this.#accusers.size > this.#expected || this.#accusers.has(from)) return false;
    this.#accusers.add(from);
    this.#timer.cancel();
    this.#timer = this.#schedule();
    return true;
  }

  /** Ends the suspicion. */
  cancel(): void {
    this.#timer.cancel();
  }

  #schedule(): Timer {
    const { clock, size, late, expired } = this.#options;
    const min = Math.round(LAN.suspicion * Math.max(1, Math.log10(size)));
    const max = min * LAN.unconfirmedFactor;
    const progress = this.#expected === 0 ? 1 : Math.log(this.#accusers.size) / Math.log(this.#expected + 1);
    const ms = Math.max(0, this.#start + Math.round(max - progress * (max - min)) - clock.now());
    return afterReading(clock, { ms, late, grace: min }, expired);
  }
}
