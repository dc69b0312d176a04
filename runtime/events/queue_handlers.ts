/**
 * Several methods of a service on one topic and queue. They are one member of the queue, and each gets every event.
 *
 * @module
 */

import {
  type Delivery,
  type DeliveryResult,
  isPostponement,
  type SubscribeOptions,
} from "../broker/broker.ts";
import { uniqueIdOf } from "../broker/event_identity.ts";
import type { SubscriptionDefinition } from "../model/definition.ts";
import { applies, type HasEdition } from "../model/edition.ts";
import type { RetryPolicy } from "../model/policy.ts";
import type { Handled } from "../server/served.ts";
import type { RunInContext } from "../system/async_context.ts";
import type { Logger } from "../system/log.ts";

/** Handles a delivery. */
export type HandleDelivery = (delivery: Delivery) => Promise<DeliveryResult>;

/** A method that handles events. */
export type Method = Handled & { readonly subscription: SubscriptionDefinition };

/** What each method has made of one delivery. */
type Results = readonly PromiseSettledResult<DeliveryResult>[];

/** Most events for which a process remembers the methods that are done. */
const REMEMBERED = 10_000;

/** The subscriptions that share their queue with an earlier one of their service. */
export const FURTHER_METHODS: WeakSet<SubscriptionDefinition> = new WeakSet();

/**
 * Returns a handler that runs several at the same time, each in a context of its own. If one fails, the delivery
 * fails. The next delivery to this process leaves out those that are done; in another process, all run again.
 *
 * @param run Runs a handler in a copy of the async context that the delivery has. Without it, they share that context.
 */
export function allOf(handlers: readonly HandleDelivery[], run?: RunInContext): HandleDelivery {
  if (handlers.length === 1) return handlers[0]!;
  /** The results of unfinished events, by unique id. */
  const earlier = new Map<string, Results>();
  const takeEarlier = ({ topic, message }: Delivery): Results | undefined => {
    const id = earlier.size === 0 ? undefined : uniqueIdOf(topic, message);
    if (id === undefined) return undefined;
    const results = earlier.get(id);
    earlier.delete(id);
    return results;
  };
  return async (delivery) => {
    const remembered = takeEarlier(delivery);
    const before = delivery.attempt > 1 || (remembered && isOnlyPostponed(remembered))
      ? remembered
      : undefined;
    const results = await Promise.allSettled(handlers.map((handle, at) => {
      const last = before?.[at];
      if (last?.status === "fulfilled" && retryOf(last) === undefined) return last.value;
      // The final handler takes the delivery's own context, as a single handler does. That saves a switch.
      return run === undefined || at === handlers.length - 1 ? handle(delivery) : run(handle, delivery);
    }));
    const failure = results.find((result) => result.status === "rejected");
    const delays = results.flatMap((result): number | number[] => retryOf(result) ?? []);
    if (failure === undefined && delays.length === 0) {
      return results.map((result) => (result as PromiseFulfilledResult<DeliveryResult>).value).find(Boolean);
    }
    const id = uniqueIdOf(delivery.topic, delivery.message);
    if (id !== undefined) earlier.set(id, results);
    if (earlier.size > REMEMBERED) earlier.delete(earlier.keys().next().value!);
    if (isOnlyPostponed(results)) return { retry: Math.max(...delays), counted: false };
    if (delays.length > 0) return { retry: Math.max(...delays) };
    throw failure!.reason;
  };
}

/** Whether each method that is not done has postponed the event. */
function isOnlyPostponed(results: Results): boolean {
  return results.every((result) =>
    result.status === "fulfilled" && (retryOf(result) === undefined || isPostponement(result.value))
  );
}

function retryOf(result: PromiseSettledResult<DeliveryResult>): number | undefined {
  return result.status === "fulfilled" && result.value && "retry" in result.value
    ? result.value.retry
    : undefined;
}

/** Returns the options that satisfy all methods: the lowest concurrency, the most patient retries, the first `from`. */
export function sharedOptions(methods: readonly SubscriptionDefinition[]): SubscriptionDefinition {
  return methods.reduce((all, { durable, concurrency, retry, from }) => ({
    ...all,
    durable: all.durable || (durable ?? all.durable),
    concurrency: pick(Math.min, all.concurrency, concurrency),
    from: all.from === undefined || all.from === "new" ? from ?? all.from : all.from,
    ...retry && {
      retry: Object.fromEntries(
        (["attempts", "backoff", "maxBackoff"] satisfies (keyof RetryPolicy)[])
          .map((name) => [name, pick(Math.max, all.retry?.[name], retry[name])])
          .filter(([, value]) => value !== undefined),
      ),
    },
  }));
}

function pick(
  best: (a: number, b: number) => number,
  a: number | undefined,
  b: number | undefined,
): number | undefined {
  return a === undefined || b === undefined ? a ?? b : best(a, b);
}

/** Returns a subscription with the defaults of its service's edition. */
export function withDefaults(
  subscription: SubscriptionDefinition,
  service: HasEdition,
): SubscriptionDefinition {
  const isOpen = subscription.queue !== undefined && subscription.durable === undefined;
  return isOpen && applies("durableQueue", service) ? { ...subscription, durable: true } : subscription;
}

/** Returns the methods of each subscription at the broker: those of a service with the same topic and queue share one. */
export function membersOf(handled: readonly Handled[]): Iterable<readonly Method[]> {
  const methods = handled.flatMap((one) =>
    one.definition.subscriptions.map((written) => ({
      ...one,
      subscription: withDefaults(written, one.definition),
    }))
  );
  return Map.groupBy(
    methods,
    ({ definition: { name }, subscription: { topic, queue } }, at) =>
      queue === undefined ? at : `${name} ${topic} ${queue}`,
  ).values();
}

/**
 * Options for the broker. Those that the subscription does not set are left out, so that the broker's defaults apply.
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

/** Returns a function that takes note of deliveries, and warns once for each queue that has keys on several topics. */
export function keyedTopicsWatcher(log: Logger): (queue: string, delivery: Delivery) => void {
  /** The topic of each queue's first event with a key; `null` after the warning. */
  const topics = new Map<string, string | null>();
  return (queue, { topic, message }) => {
    if (message.key === undefined) return;
    const first = topics.get(queue);
    if (first === undefined) topics.set(queue, topic);
    else if (first !== null && first !== topic) {
      topics.set(queue, null);
      log.warn(
        "a queue gets events with keys on several topics, but a key keeps the order only within one topic: " +
          "if their order matters, publish them on one topic",
        { queue, topics: `${first}, ${topic}` },
      );
    }
  };
}
