/**
 * The subscriptions of a service on the edge. Such a service cannot wait for events, so `muon os` or the platform
 * delivers each event to it.
 *
 * @module
 */

import type { BrokerAbilities, Delivery, DeliveryResult } from "../../../runtime/broker/broker.ts";
import {
  combineHandlers,
  deliveryOptionsOf,
  EVENT_TIMEOUT,
  eventHandler,
  groupMethodsByQueue,
  type HandleDelivery,
  mergeSubscriptionOptions,
  SubscriptionStats,
  withoutPostponing,
} from "../../../runtime/events/events.ts";
import { postponesEvents } from "../../../runtime/server/guard.ts";
import type { Handled } from "../../../runtime/base/model/definition.ts";
import { captureContext } from "../../../runtime/base/system/async_context.ts";
import type { EdgeMeshFactoryOptions } from "./mesh_factory.ts";
import type { EdgeOptions } from "../options.ts";
import type { AnnouncedSubscription } from "../../bridge/wire.ts";
import { type EdgeInvocation, outgoingOf } from "../invocation.ts";

/**
 * One subscription of a service on the edge: all methods that share a topic and a queue, or a single method without a
 * queue.
 */
export interface EdgeSubscription extends AnnouncedSubscription {
  /** Name of the service. */
  readonly service: string;
  /**
   * Runs the handlers of the subscription for one event. Rejects if the event should be delivered again according to
   * the retry policy.
   *
   * @param can The abilities of the broker that delivers the event.
   */
  deliver(
    delivery: Delivery,
    invocation: EdgeInvocation,
    can: Pick<BrokerAbilities, "postpone">,
  ): Promise<DeliveryResult>;
}

/** The dependencies that event handlers run with. */
export interface EdgeEventDependencies
  extends Pick<EdgeMeshFactoryOptions, "system" | "log" | "codecs" | "recorder"> {
  /** The options of the service. */
  readonly options: EdgeOptions;
}

/** Returns the subscriptions of the given services. */
export function subscriptionsOf(
  services: readonly Handled[],
  dependencies: EdgeEventDependencies,
): readonly EdgeSubscription[] {
  const { options: { eventRetry, interceptors = [] }, system: { clock, entropy }, log, codecs, recorder } =
    dependencies;
  return Array.from(groupMethodsByQueue(services), (methods): EdgeSubscription => {
    const methodSubscriptions = methods.map(({ subscription }) => subscription);
    const mergedOptions = mergeSubscriptionOptions(methodSubscriptions);
    const { topic, queue = "" } = mergedOptions;
    const service = methods[0]!.definition.name;
    const stats = new SubscriptionStats({ service, topic, queue });
    // Create the handler anew for each invocation, because a handler has timers, and a timer belongs to one request.
    const handlerFor = (invocation: EdgeInvocation): HandleDelivery => {
      const host = {
        clock,
        platform: dependencies.system.platform,
        entropy,
        log,
        outgoing: outgoingOf(() => invocation),
        stopping: new AbortController().signal,
      };
      const handlers = methods.map((method, index) => {
        const subscription = { ...method.subscription, ...index > 0 && { isAdditional: true } };
        return eventHandler({ ...method, subscription, codecs, host, recorder, stats, interceptors });
      });
      return combineHandlers(handlers, captureContext(dependencies.system.platform));
    };
    return {
      service,
      member: methodSubscriptions[0]!.member,
      topic,
      options: {
        ...deliveryOptionsOf(mergedOptions, eventRetry),
        ...[dependencies.options, ...methodSubscriptions].some(postponesEvents) && { postpones: true },
      },
      timeout: methodSubscriptions.reduce((sum, { timeout = EVENT_TIMEOUT }) => sum + timeout, 0),
      deliver: (delivery, invocation, can) =>
        invocation.keepOpenDuring(() => {
          const handleDelivery = handlerFor(invocation);
          return can.postpone ? handleDelivery(delivery) : withoutPostponing(handleDelivery, log)(delivery);
        }),
    };
  });
}
