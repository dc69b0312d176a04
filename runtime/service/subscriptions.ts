/**
 * The subscriptions of a service.
 *
 * @module
 */

import { captureContext } from "../system/async_context.ts";
import type { DeliveryResult, SubscribeOptions, Subscription } from "../broker/broker.ts";
import type { ServiceDefinition, SubscriptionDefinition } from "../model/definition.ts";
import { SubscriptionStats } from "./event_stats.ts";
import { eventHandler } from "./event_handler.ts";
import { type ServiceOptions } from "../config/options.ts";
import { drainAll, until } from "./phases.ts";

import type { Outgoing } from "../server/server_call.ts";
import type { ServiceRuntimeOptions } from "./start_options.ts";

/** Options of {@link Subscriptions}. */
export interface SubscriptionsOptions {
  /** The topics, and what handles their events. */
  readonly how: Pick<ServiceRuntimeOptions, "system" | "components" | "options" | "handled">;
  /** Makes the calls of handlers, and publishes their events. */
  readonly outgoing: Outgoing;
  /** Aborted when the service stops. */
  readonly stopping: AbortSignal;
  /** Called for each subscription. The caller closes it, also after a failed start. */
  readonly own: (part: AsyncDisposable) => void;
  /** Closes a subscription that the broker returned after the start was canceled. */
  readonly lateDrain: (late: Subscription) => Promise<void>;
}

/** Subscribes to topics, and passes their events to handlers. */
export class Subscriptions {
  readonly #options: SubscriptionsOptions;
  readonly #open: Subscription[] = [];
  readonly #stats: SubscriptionStats[] = [];
  readonly #handling = new Set<Promise<unknown>>();

  constructor(options: SubscriptionsOptions) {
    this.#options = options;
  }

  /** Counts the events of each subscription. */
  get stats(): readonly SubscriptionStats[] {
    return this.#stats;
  }

  /** The event handlers in progress. */
  get handling(): ReadonlySet<Promise<unknown>> {
    return this.#handling;
  }

  /** Subscribes to all topics. */
  async subscribe(signal: AbortSignal): Promise<void> {
    const { how: { system, components, options, handled }, outgoing, stopping, own, lateDrain } =
      this.#options;
    const { broker, codecs, log, recorder } = components;
    const run = captureContext(system.platform);
    const host = {
      clock: system.clock,
      outgoing,
      log,
      entropy: system.entropy,
      stopping,
    };
    for (const { definition, implementation } of handled) {
      for (const subscription of definition.subscriptions) {
        const handle = eventHandler({
          definition,
          subscription,
          implementation,
          codecs,
          host,
          recorder,
          stats: this.#counting(definition, subscription),
          interceptors: options.interceptors ?? [],
        });
        const subscribing = broker.subscribe(
          subscription.topic,
          // The broker may deliver inside the async context of another event or of the publisher.
          (delivery) => this.#handle(run(handle, delivery)),
          deliveryOptionsOf(subscription, options.eventRetry),
        );
        const made = await until(signal, subscribing, lateDrain);
        own(made);
        this.#open.push(made);
      }
    }
  }

  #counting(
    { name: service }: ServiceDefinition,
    { topic, queue }: SubscriptionDefinition,
  ): SubscriptionStats {
    const stats = new SubscriptionStats({ service, topic, queue });
    this.#stats.push(stats);
    return stats;
  }

  /** Tracks the event handlers in progress. */
  #handle(handling: Promise<DeliveryResult>): Promise<DeliveryResult> {
    const over = (): void => void this.#handling.delete(handling);
    this.#handling.add(handling);
    handling.then(over, over);
    return handling;
  }

  /** Ends the subscriptions, and waits until all events that have arrived are handled, or for the signal. */
  async drain(signal: AbortSignal): Promise<void> {
    await drainAll(this.#open.splice(0), signal);
  }

  /** Whether there are subscriptions that were not drained. */
  get isOpen(): boolean {
    return this.#open.length > 0;
  }
}

/**
 * Options for the broker. Those that the subscription does not set are left out, so that the broker's defaults apply.
 */
function deliveryOptionsOf(
  { queue, durable, concurrency, retry, from }: SubscriptionDefinition,
  eventRetry: ServiceOptions["eventRetry"],
): SubscribeOptions {
  return {
    queue,
    ...(retry === undefined && eventRetry === undefined ? {} : { retry: { ...eventRetry, ...retry } }),
    ...(from === undefined ? {} : { from }),
    ...(durable === undefined ? {} : { durable }),
    ...(concurrency === undefined ? {} : { concurrency }),
  };
}
