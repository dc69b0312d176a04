/**
 * The timeout within which a suspected member must refute the suspicion. Source: `suspicion.go` of memberlist, which
 * follows Lifeguard.
 *
 * @module
 */

import type { Clock, Timer } from "../../../base/system/clock.ts";
import { afterWithReadGrace } from "../timers.ts";
import { LAN_CONFIG } from "./tuning.ts";

/** Options of {@link Suspicion}. */
export interface SuspicionOptions {
  /** Runs the timeout. */
  readonly clock: Clock;
  /** Number of live members. */
  readonly size: number;
  /** Name of the member that raised the suspicion first. */
  readonly from: string;
  /** How late the timer may fire before the suspected member gets extra time, in ms. See `Tuning.lateTimer`. */
  readonly lateTimerThreshold: number;
  /** Called when the timeout expires. */
  readonly onExpired: () => void;
}

/** A timeout that gets shorter with each member that confirms the suspicion. */
export class Suspicion {
  readonly #options: SuspicionOptions;
  readonly #accusers: Set<string>;
  readonly #startedAt: number;
  readonly #expectedConfirmations: number;
  #timer: Timer;

  constructor(options: SuspicionOptions) {
    this.#options = options;
    this.#accusers = new Set([options.from]);
    this.#startedAt = options.clock.now();
    this.#expectedConfirmations = options.size - 2 < LAN_CONFIG.confirmations ? 0 : LAN_CONFIG.confirmations;
    this.#timer = this.#scheduleExpiry();
  }

  /** Records that another member confirms the suspicion. Returns whether the confirmation has shortened the timeout. */
  confirm(from: string): boolean {
    if (this.#accusers.size > this.#expectedConfirmations || this.#accusers.has(from)) return false;
    this.#accusers.add(from);
    this.#timer.cancel();
    this.#timer = this.#scheduleExpiry();
    return true;
  }

  /** Ends the suspicion. */
  cancel(): void {
    this.#timer.cancel();
  }

  #scheduleExpiry(): Timer {
    const { clock, size, lateTimerThreshold, onExpired } = this.#options;
    const minTimeout = Math.round(LAN_CONFIG.suspicion * Math.max(1, Math.log10(size)));
    const maxTimeout = minTimeout * LAN_CONFIG.unconfirmedFactor;
    const progress = this.#expectedConfirmations === 0
      ? 1
      : Math.log(this.#accusers.size) / Math.log(this.#expectedConfirmations + 1);
    const remainingMs = Math.max(
      0,
      this.#startedAt + Math.round(maxTimeout - progress * (maxTimeout - minTimeout)) - clock.now(),
    );
    return afterWithReadGrace(
      clock,
      { ms: remainingMs, late: lateTimerThreshold, grace: minTimeout },
      onExpired,
    );
  }
}
