/**
 * Combines several methods of a service that subscribe to the same topic and queue. Together they are one consumer of
 * the queue, and each method gets every event.
 *
 * @module
 */

import {
  type Delivery,
  type DeliveryResult,
  isPostponement,
  type SubscribeOptions,
} from "../../broker/broker.ts";
import { uniqueIdOf } from "../../broker/rules.ts";
import type { Handled, SubscriptionDefinition } from "../../base/model/definition.ts";
import type { RetryPolicy } from "../../base/model/policy.ts";
import type { RunInContext } from "../../base/system/async_context.ts";
import type { Logger } from "../../base/log/log.ts";

/** Handles a delivery. */
export type HandleDelivery = (delivery: Delivery) => Promise<DeliveryResult>;

/** A method that handles events. */
export type EventMethod = Handled & { readonly subscription: SubscriptionDefinition };

/** The result of each method for one delivery. */
type MethodResults = readonly PromiseSettledResult<DeliveryResult>[];

/** The maximum number of unfinished events for which a process remembers which methods have already completed. */
const MAX_REMEMBERED_EVENTS = 10_000;

/**
 * Returns a handler that runs several handlers concurrently, each with its own context. If any handler fails, the
 * delivery fails. A redelivery to this process skips the handlers that have already completed. In another process, all
 * handlers run again.
 *
 * @param run Runs a handler in a copy of the delivery's async context. Without it, all handlers share that context.
 */
export function combineHandlers(handlers: readonly HandleDelivery[], run?: RunInContext): HandleDelivery {
  if (handlers.length === 1) return handlers[0]!;
  /** The previous results of the events that some handler has not completed, by unique event id. */
  const previousResultsById = new Map<string, MethodResults>();
  const takePreviousResults = ({ topic, message }: Delivery): MethodResults | undefined => {
    const id = previousResultsById.size === 0 ? undefined : uniqueIdOf(topic, message);
    if (id === undefined) return undefined;
    const results = previousResultsById.get(id);
    previousResultsById.delete(id);
    return results;
  };
  return async (delivery) => {
    const remembered = takePreviousResults(delivery);
    const previousResults = delivery.attempt > 1 || (remembered && isOnlyPostponed(remembered))
      ? remembered
      : undefined;
    const results = await Promise.allSettled(handlers.map((handle, index) => {
      const previousResult = previousResults?.[index];
      if (previousResult?.status === "fulfilled" && retryDelayOf(previousResult) === undefined) {
        return previousResult.value;
      }
      // The last handler runs in the delivery's own async context, as a single handler does. That saves one context
      // switch.
      return run === undefined || index === handlers.length - 1 ? handle(delivery) : run(handle, delivery);
    }));
    const failure = results.find((result) => result.status === "rejected");
    const delays = results.flatMap((result): number | number[] => retryDelayOf(result) ?? []);
    if (failure === undefined && delays.length === 0) {
      return results.map((result) => (result as PromiseFulfilledResult<DeliveryResult>).value).find(Boolean);
    }
    const id = uniqueIdOf(delivery.topic, delivery.message);
    if (id !== undefined) previousResultsById.set(id, results);
    if (previousResultsById.size > MAX_REMEMBERED_EVENTS) {
      previousResultsById.delete(previousResultsById.keys().next().value!);
    }
    if (isOnlyPostponed(results)) return { retry: Math.max(...delays), counted: false };
    if (delays.length > 0) return { retry: Math.max(...delays) };
    throw failure!.reason;
  };
}

/** Whether every method has either completed or postponed the event. */
function isOnlyPostponed(results: MethodResults): boolean {
  return results.every((result) =>
    result.status === "fulfilled" && (retryDelayOf(result) === undefined || isPostponement(result.value))
  );
}

function retryDelayOf(result: PromiseSettledResult<DeliveryResult>): number | undefined {
  return result.status === "fulfilled" && result.value && "retry" in result.value
    ? result.value.retry
    : undefined;
}

/**
 * Merges the options of several methods so that they satisfy all methods: the lowest concurrency, the highest retry
 * limits, and the first `from` that is not `"new"`.
 */
export function mergeSubscriptionOptions(methods: readonly SubscriptionDefinition[]): SubscriptionDefinition {
  return methods.reduce((merged, { durable, concurrency, retry, from }) => ({
    ...merged,
    durable: merged.durable || (durable ?? merged.durable),
    concurrency: combineOptional(Math.min, merged.concurrency, concurrency),
    from: merged.from === undefined || merged.from === "new" ? from ?? merged.from : merged.from,
    ...retry && {
      retry: Object.fromEntries(
        (["attempts", "backoff", "maxBackoff"] satisfies (keyof RetryPolicy)[])
          .map((name) => [name, combineOptional(Math.max, merged.retry?.[name], retry[name])])
          .filter(([, value]) => value !== undefined),
      ),
    },
  }));
}

function combineOptional(
  choose: (a: number, b: number) => number,
  a: number | undefined,
  b: number | undefined,
): number | undefined {
  return a === undefined || b === undefined ? a ?? b : choose(a, b);
}

/** Returns a subscription with the default of `durable`: a queue is durable. */
export function withDurableDefault(subscription: SubscriptionDefinition): SubscriptionDefinition {
  const isDurabilityUnset = subscription.queue !== undefined && subscription.durable === undefined;
  return isDurabilityUnset ? { ...subscription, durable: true } : subscription;
}

/**
 * Groups the handler methods by their subscription at the broker. Methods of one service with the same topic and queue
 * form one group.
 */
export function groupMethodsByQueue(handled: readonly Handled[]): Iterable<readonly EventMethod[]> {
  const methods = handled.flatMap((service) =>
    service.definition.subscriptions.map((declared) => ({
      ...service,
      subscription: withDurableDefault(declared),
    }))
  );
  return Map.groupBy(
    methods,
    ({ definition: { name }, subscription: { topic, queue } }, index) =>
      queue === undefined ? index : `${name} ${topic} ${queue}`,
  ).values();
}

/**
 * Returns a subscription's options for the broker. Options that the subscription does not set are left out, so that the
 * broker's defaults apply.
 */
export function deliveryOptionsOf(
  { queue, durable, concurrency, retry, from }: SubscriptionDefinition,
  eventRetry: Partial<RetryPolicy> | undefined,
): SubscribeOptions {
  return {
    queue,
    ...(retry === undefined && eventRetry === undefined ? {} : { retry: { ...eventRetry, ...retry } }),
    ...(from === undefined ? {} : { from }),
    ...(durable === undefined ? {} : { durable }),
    ...(concurrency === undefined ? {} : { concurrency }),
  };
}

/**
 * Returns a function to call with each delivery. It warns once for each queue that receives events with keys on more
 * than one topic, because a key preserves order only within a topic.
 */
export function keyedTopicsWatcher(log: Logger): (queue: string, delivery: Delivery) => void {
  /** For each queue, the topic of its first event with a key; `null` once the warning has been logged. */
  const topics = new Map<string, string | null>();
  return (queue, { topic, message }) => {
    if (message.key === undefined) return;
    const firstTopic = topics.get(queue);
    if (firstTopic === undefined) topics.set(queue, topic);
    else if (firstTopic !== null && firstTopic !== topic) {
      topics.set(queue, null);
      log.warn(
        "a queue gets events with keys on several topics, but a key keeps the order only within one topic: " +
          "if their order matters, publish them on one topic",
        { queue, topics: `${firstTopic}, ${topic}` },
      );
    }
  };
}

/** Wraps a handler for a broker that cannot postpone: each such request is logged, and becomes an ordinary retry. */
export function withoutPostponing(handle: HandleDelivery, log: Logger): HandleDelivery {
  return async (delivery) => {
    const verdict = await handle(delivery);
    if (!isPostponement(verdict)) return verdict;
    const { topic, message: { id }, attempt } = delivery;
    log.warn("the broker cannot postpone an event, so this delivery uses up an attempt", {
      topic,
      id,
      attempt,
    });
    return { retry: verdict.retry };
  };
}
