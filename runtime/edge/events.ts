/**
 * The subscriptions of a service on the edge. It cannot wait for events, so `muon os` or the platform brings each one.
 *
 * @module
 */

import type { BrokerAbilities, Delivery, DeliveryResult } from "../broker/broker.ts";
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
import { postponesEvents } from "../server/interceptor_needs.ts";
import type { Handled } from "../server/served.ts";
import { captureContext } from "../system/async_context.ts";
import type { MeshesOptions } from "./meshes.ts";
import type { EdgeOptions } from "./options.ts";
import type { Announced } from "./push_wire.ts";
import { outgoingOf, type Visit } from "./visit.ts";

/** The methods of a service that share a topic and a queue, or one method without a queue. */
export interface EdgeSubscription extends Announced {
  /** Name of the service. */
  readonly service: string;
  /**
   * Runs its handlers. It rejects if the event should come again by the retry policy.
   *
   * @param can What the broker that brings the event supports.
   */
  deliver(delivery: Delivery, visit: Visit, can: Pick<BrokerAbilities, "postpone">): Promise<DeliveryResult>;
}

/** What handlers of events run with. */
export interface EventParts extends Pick<MeshesOptions, "system" | "log" | "codecs" | "recorder"> {
  /** The options of the service. */
  readonly options: EdgeOptions;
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
    if (parts.system.platform.routesByHost && all[0]!.everyNode) {
      log.warn("everyNode cannot work on this platform: each event reaches only one isolate", {
        service,
        topic,
        hint:
          "keep the state in a bucket, and read or watch that bucket; if one handler is enough, use queue",
      });
    }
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
      const handlers = methods.map((method, at) => {
        const subscription = { ...method.subscription };
        if (at > 0) FURTHER_METHODS.add(subscription);
        return eventHandler({ ...method, subscription, codecs, host, recorder, stats, interceptors });
      });
      return allOf(handlers, captureContext(parts.system.platform));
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
      deliver: (delivery, visit, can) =>
        visit.during(() => {
          const handle = handlerFor(visit);
          return can.postpone ? handle(delivery) : withoutPostponing(handle, log)(delivery);
        }),
    };
  });
}
