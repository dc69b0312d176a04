/**
 * Registers the services on the edge. Requests renew the records, because no timer runs between requests.
 *
 * @module
 */

import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { EdgeInvocation } from "../invocation.ts";

/** How long to wait after a failed registration, in ms. The next request after that tries again. */
export const REGISTER_RETRY_DELAY = 1_000;
/** Default time to live of the record, in ms. A request renews the record after half of that time. */
export const REGISTER_TTL = 86_400_000;

/** Options of {@link EdgeRegistration}. */
export interface EdgeRegistrationOptions {
  /** The registry. */
  readonly registry: Registry;
  /** Returns one record for each service. */
  readonly records: () => Promise<readonly ServiceRecord[]>;
  /**
   * Waits until `muon os` has subscribed to the queues that the records announce. Returns the reason for each service
   * for which it has not.
   */
  readonly waitForQueueSubscriptions: (
    invocation: EdgeInvocation,
  ) => Promise<Readonly<Record<string, string>>>;
  /** The services that have subscriptions. */
  readonly subscribers: readonly string[];
  /** Time to live of the records, in ms. */
  readonly ttl: number;
  /** The clock. */
  readonly clock: Clock;
  /** The logger. */
  readonly log: Logger;
}

/** Registers the services of an isolate. */
export class EdgeRegistration {
  readonly #options: EdgeRegistrationOptions;
  #dueAt = -Infinity;
  #subscriptionProblems: Readonly<Record<string, string>> | undefined;

  constructor(options: EdgeRegistrationOptions) {
    this.#options = options;
  }

  /** Whether the records should be written now. */
  get isDue(): boolean {
    return this.#options.clock.now() >= this.#dueAt;
  }

  /** Whether any service has subscriptions, to whose queues `muon os` must subscribe on its behalf. */
  get hasSubscriptions(): boolean {
    return this.#options.subscribers.length > 0;
  }

  /** The services that could not receive events at the last registration, each with the reason. */
  get subscriptionProblemsByService(): Readonly<Record<string, string>> {
    return this.#subscriptionProblems ?? {};
  }

  /**
   * Whether all subscriptions can receive events. Registers first if that is not known yet, or if a registration is
   * due, as it is shortly after a failure.
   */
  async isSubscribed(invocation: EdgeInvocation): Promise<boolean> {
    if (!this.hasSubscriptions) return true;
    if (this.#subscriptionProblems === undefined || this.isDue) await this.register(invocation);
    return Object.keys(this.subscriptionProblemsByService).length === 0;
  }

  /** Writes the records. A failure is logged, and a later request tries again. */
  async register(invocation: EdgeInvocation): Promise<void> {
    const { registry, records, waitForQueueSubscriptions, subscribers, ttl, clock, log } = this.#options;
    // Set the next due time before registering, so that concurrent requests do not register as well.
    this.#dueAt = clock.now() + ttl / 2;
    try {
      await Promise.all((await records()).map((record) => registry.register(record, { ttl })));
    } catch (error) {
      this.#dueAt = clock.now() + REGISTER_RETRY_DELAY;
      this.#subscriptionProblems = Object.fromEntries(
        subscribers.map((name) => [name, `it cannot register: ${messageOf(error)}`]),
      );
      return log.warn("cannot register; the next request will try again", { registry: registry.name, error });
    }
    this.#subscriptionProblems = this.hasSubscriptions ? await waitForQueueSubscriptions(invocation) : {};
    for (const [service, reason] of Object.entries(this.#subscriptionProblems)) {
      this.#dueAt = clock.now() + REGISTER_RETRY_DELAY;
      log.warn("a service gets no events; the next request will try again", { service, reason });
    }
  }
}
