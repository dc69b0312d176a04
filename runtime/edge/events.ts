/**
 * The subscriptions of a service on the edge. It cannot wait for events, so `muon os` or the platform brings each one.
 *
 * @module
 */

import type { BrokerAbilities, Delivery, DeliveryResult, SubscribeOptions } from "../broker/broker.ts";
import type { Codecs } from "../codec/codecs.ts";
import { EVENT_TIMEOUT } from "../events/event_carrier.ts";
import { eventHandler } from "../events/event_handler.ts";
import { SubscriptionStats } from "../events/event_stats.ts";
import { withoutPostponing } from "../events/postponing.ts";
import {
  allOf,
  deliveryOptionsOf,
  FURTHER_METHODS,
  type HandleDelivery,
  membersOf,
  sharedOptions,
} from "../events/queue_handlers.ts";
import type { Recorder } from "../tracing/recorder.ts";
import { postponesEvents } from "../server/interceptor_needs.ts";
import type { Handled } from "../server/served.ts";
import type { Logger } from "../system/log.ts";
import type { System } from "../system/platform.ts";
import type { EdgeOptions } from "./options.ts";
import { outgoingOf, type Visit } from "./visit.ts";

/** The methods of a service that share a topic and a queue, or one method without a queue. */
export interface EdgeSubscription {
  /** Name of the service. */
  readonly service: string;
  /** Its first method. With the service, this names the subscription. */
  readonly member: string;
  /** The topic, or a pattern. */
  readonly topic: string;
  /** What it asks of the broker. */
  readonly options: SubscribeOptions;
  /** How long its handlers may take together, in ms. */
  readonly timeout: number;
  /** Counts its events. */
  readonly stats: SubscriptionStats;
  /**
   * Runs its handlers. It rejects if the event should come again by the retry policy.
   *
   * @param can What the broker that brings the event supports.
   */
  deliver(delivery: Delivery, visit: Visit, can: Pick<BrokerAbilities, "postpone">): Promise<DeliveryResult>;
}

/** What handlers of events run with. */
export interface EventParts {
  /** The options of the service. */
  readonly options: EdgeOptions;
  /** Clock and random numbers. */
  readonly system: System;
  /** Log. */
  readonly log: Logger;
  /** Decode events. */
  readonly codecs: Codecs;
  /** Records spans. */
  readonly recorder: Recorder | undefined;
}

/** Returns the subscriptions of some services. */
export function subscriptionsOf(
  services: readonly Handled[],
  parts: EventParts,
): readonly EdgeSubscription[] {
  const { options: { eventRetry, interceptors = [] }, system: { clock, entropy }, log, codecs, recorder } =
    parts;
  return Array.from(membersOf(services), (methods): EdgeSubscription => {
    const all = methods.map(({ subscription }) => subscription);
    const shared = sharedOptions(all);
    const { topic, queue = "" } = shared;
    const service = methods[0]!.definition.name;
    const stats = new SubscriptionStats({ service, topic, queue });
    // A handler has timers, which belong to one request.
    const handlerFor = (visit: Visit): HandleDelivery => {
      const host = {
        clock,
        entropy,
        log,
        outgoing: outgoingOf(() => visit),
        stopping: new AbortController().signal,
      };
      return allOf(methods.map((method, at) => {
        const subscription = { ...method.subscription };
        if (at > 0) FURTHER_METHODS.add(subscription);
        return eventHandler({ ...method, subscription, codecs, host, recorder, stats, interceptors });
      }));
    };
    return {
      service,
      member: all[0]!.member,
      topic,
      options: {
        ...deliveryOptionsOf(shared, eventRetry),
        ...[parts.options, ...all].some(postponesEvents) && { postpones: true },
      },
      timeout: all.reduce((sum, { timeout = EVENT_TIMEOUT }) => sum + timeout, 0),
      stats,
      deliver: (delivery, visit, can) =>
        visit.during(() => {
          const handle = handlerFor(visit);
          return can.postpone ? handle(delivery) : withoutPostponing(handle, log)(delivery);
        }),
    };
  });
}
