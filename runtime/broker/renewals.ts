/**
 * Keeps the messages of a subscription reserved while they are handled.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import type { Clock, Timer } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";
import type { Reserved } from "./member.ts";

/** Options of {@link Renewals}. */
export interface RenewalsOptions {
  /** Extends reservations. */
  readonly renew: (held: readonly Reserved[]) => Promise<void> | void;
  /** Returns the messages that the subscription has. */
  readonly held: () => readonly Reserved[];
  /** How long a reservation lasts, in ms. */
  readonly lease: number;
  /** Clock. */
  readonly clock: Clock;
  /** Logs reservations that may be lost. */
  readonly log: Logger;
  /** Topic and queue, for the log. */
  readonly about: { readonly topic: string; readonly queue: string | undefined };
}

/** Renews three times in a lease, and notices when that was too late. */
export class Renewals {
  /** How often reservations may have ended. A message that was held meanwhile may be with another member. */
  lapses = 0;
  /** Why the last renewal failed. */
  problem: Error | undefined;
  readonly #options: RenewalsOptions;
  #timer: Timer;
  #renewed: number;
  #heldSince = -Infinity;

  constructor(options: RenewalsOptions) {
    this.#options = options;
    this.#renewed = options.clock.now();
    this.#timer = this.#later();
  }

  /** Call this when the subscription gets a message and had none. */
  hold(): void {
    this.#heldSince = this.#options.clock.now();
  }

  /** Renews now if the timer is late. Call this between handlers, which may keep timers from running. */
  catchUp(): void {
    const { clock, lease } = this.#options;
    if (clock.now() - this.#renewed > lease / 2) void this.#renew();
  }

  /** Stops renewing. */
  stop(): void {
    this.#timer.cancel();
  }

  #later(): Timer {
    return this.#options.clock.after(this.#options.lease / 3, () => {
      this.#timer = this.#later();
      void this.#renew();
    });
  }

  async #renew(): Promise<void> {
    const { renew, clock, lease, log, about } = this.#options;
    const held = this.#options.held();
    const now = clock.now();
    const ms = Math.round(now - Math.max(this.#renewed, this.#heldSince));
    this.#renewed = now;
    if (held.length > 0 && ms > lease) {
      this.lapses++;
      log.warn(
        "the process stood still for longer than events stay reserved, so another member may handle them, too: " +
          "compute in a worker, or raise --broker_lease",
        { ...about, events: held.length, ms, lease },
      );
    }
    try {
      await renew(held);
      this.problem = undefined;
    } catch (error) {
      this.lapses++;
      if (this.problem === undefined) {
        log.warn("events not renewed: another member may handle them, too", { ...about, error });
      }
      this.problem = MuonError.from(error);
    }
  }
}
