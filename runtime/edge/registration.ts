/**
 * The records of a service on the edge. Requests renew them, as no timer runs in between.
 *
 * @module
 */

import { messageOf } from "../model/errors.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import type { Registry } from "../registry/registry.ts";
import type { Clock } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";
import type { Visit } from "./visit.ts";

/** How long to wait after a failed registration, in ms. The next request after that tries again. */
export const RETRY = 1_000;
/** Default time to live of the record, in ms. A request renews the record after half of that time. */
export const REGISTER_TTL = 86_400_000;

/** Options of {@link EdgeRegistration}. */
export interface EdgeRegistrationOptions {
  /** The registry. */
  readonly registry: Registry;
  /** Returns one record for each service. */
  readonly records: () => Promise<readonly ServiceRecord[]>;
  /** Waits until `muon os` has joined the queues of the records. Returns why it has not, by service. */
  readonly joined: (visit: Visit) => Promise<Readonly<Record<string, string>>>;
  /** The services that have subscriptions. */
  readonly subscribers: readonly string[];
  /** Time to live of the records, in ms. */
  readonly ttl: number;
  /** Clock. */
  readonly clock: Clock;
  /** Log. */
  readonly log: Logger;
}

/** Registers the services of an isolate. */
export class EdgeRegistration {
  readonly #options: EdgeRegistrationOptions;
  #due = -Infinity;
  #deaf: Readonly<Record<string, string>> | undefined;

  constructor(options: EdgeRegistrationOptions) {
    this.#options = options;
  }

  /** Whether the records should be written now. */
  get isDue(): boolean {
    return this.#options.clock.now() >= this.#due;
  }

  /** Whether a service has subscriptions that `muon os` must join. */
  get subscribes(): boolean {
    return this.#options.subscribers.length > 0;
  }

  /** Why services got no events at the last registration, by their names. */
  get deaf(): Readonly<Record<string, string>> {
    return this.#deaf ?? {};
  }

  /** Whether the subscriptions are in place. If that is not known, or they were not a while ago, it registers first. */
  async listens(visit: Visit): Promise<boolean> {
    if (!this.subscribes) return true;
    if (this.#deaf === undefined || this.isDue) await this.register(visit);
    return Object.keys(this.deaf).length === 0;
  }

  /** Writes the records. A failure is logged, and a later request tries again. */
  async register(visit: Visit): Promise<void> {
    const { registry, records, joined, subscribers, ttl, clock, log } = this.#options;
    // Set before the registration is done, so that concurrent requests do not register as well.
    this.#due = clock.now() + ttl / 2;
    try {
      await Promise.all((await records()).map((record) => registry.register(record, { ttl })));
    } catch (error) {
      this.#due = clock.now() + RETRY;
      this.#deaf = Object.fromEntries(
        subscribers.map((name) => [name, `it cannot register: ${messageOf(error)}`]),
      );
      return log.warn("cannot register; the next request will try again", { registry: registry.name, error });
    }
    this.#deaf = this.subscribes ? await joined(visit) : {};
    for (const [service, reason] of Object.entries(this.#deaf)) {
      this.#due = clock.now() + RETRY;
      log.warn("a service gets no events; the next request will try again", { service, reason });
    }
  }
}
