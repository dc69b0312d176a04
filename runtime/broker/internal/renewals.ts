/**
 * Keeps the messages of a subscription reserved while they are handled.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { Clock, Timer } from "../../base/system/clock.ts";
import type { Logger } from "../../base/log/log.ts";
import type { Reserved } from "./member.ts";

/** Options of {@link Renewals}. */
export interface RenewalsOptions {
  /** Extends reservations. */
  readonly renew: (held: readonly Reserved[]) => Promise<void> | void;
  /** Returns the messages that the subscription currently holds. */
  readonly heldMessages: () => readonly Reserved[];
  /** How long a reservation lasts, in ms. */
  readonly lease: number;
  /** Times the renewals. */
  readonly clock: Clock;
  /** Logs reservations that may be lost. */
  readonly log: Logger;
  /** Topic and queue, for the log. */
  readonly logFields: { readonly topic: string; readonly queue: string | undefined };
}

/** Renews reservations three times per lease period, and detects when a renewal came too late. */
export class Renewals {
  /**
   * How many times reservations may have expired. A message that was held at such a time may have gone to another
   * consumer.
   */
  possibleExpiryCount = 0;
  /** Why the last renewal failed. */
  problem: Error | undefined;
  readonly #options: RenewalsOptions;
  #timer: Timer;
  #renewedAt: number;
  #heldSince = -Infinity;

  constructor(options: RenewalsOptions) {
    this.#options = options;
    this.#renewedAt = options.clock.now();
    this.#timer = this.#scheduleRenewal();
  }

  /** Call this method when the subscription goes from holding no message to holding one. */
  markHoldingStarted(): void {
    this.#heldSince = this.#options.clock.now();
  }

  /**
   * Renews now if the timer is late. Call this method between handlers, because busy handlers may keep timers from
   * firing.
   */
  catchUp(): void {
    const { clock, lease } = this.#options;
    if (clock.now() - this.#renewedAt > lease / 2) void this.#renew();
  }

  /** Stops renewing. */
  stop(): void {
    this.#timer.cancel();
  }

  #scheduleRenewal(): Timer {
    return this.#options.clock.after(this.#options.lease / 3, () => {
      this.#timer = this.#scheduleRenewal();
      void this.#renew();
    });
  }

  async #renew(): Promise<void> {
    const { renew, clock, lease, log, logFields } = this.#options;
    const heldMessages = this.#options.heldMessages();
    const now = clock.now();
    const msSinceRenewal = Math.round(now - Math.max(this.#renewedAt, this.#heldSince));
    this.#renewedAt = now;
    if (heldMessages.length > 0 && msSinceRenewal > lease) {
      this.possibleExpiryCount++;
      log.warn(
        "the process stood still for longer than events stay reserved, so another member may handle them, too: " +
          "compute in a worker, or raise --broker_lease",
        { ...logFields, events: heldMessages.length, ms: msSinceRenewal, lease },
      );
    }
    try {
      await renew(heldMessages);
      this.problem = undefined;
    } catch (error) {
      this.possibleExpiryCount++;
      if (this.problem === undefined) {
        log.warn("events not renewed: another member may handle them, too", { ...logFields, error });
      }
      this.problem = MuonError.from(error);
    }
  }
}
