/**
 * A subscription of the `redis` broker: one consumer of a queue.
 *
 * @module
 */

import { messageOf } from "../../../runtime/base/model/errors.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { Platform, System } from "../../../runtime/base/system/platform.ts";
import {
  ChangeNotifier,
  type InternalMember,
  type Reserved,
  RetryShare,
} from "../../../runtime/broker/create_broker.ts";
import { Batches } from "../client/batches.ts";
import type { Notifications } from "./notifications.ts";
import type { EvictionPolicy } from "./server.ts";
import {
  type Claim,
  type ConsumerId,
  IDLE_CONSUMER_TTL,
  type RedisStore,
  type TakeResult,
} from "./commands.ts";

/** How often a subscription polls for events when no change is announced, in ms. */
export const FALLBACK_POLL_INTERVAL = 5_000;
/** How long the consumer that got the last event waits, so that other consumers can take the next events first, in ms. */
const YIELD_DELAY = 2;
/**
 * How long a consumer waits before it takes an event again that it has failed to handle, so that other consumers can
 * try first, in ms.
 */
const YIELD_DELAY_AFTER_FAILURE = 20;

/** Options of {@link joinRedisQueue}. */
export interface RedisConsumerOptions {
  /** Identifies the subscription on the server. */
  readonly consumerId: ConsumerId;
  /** The position after which a new queue begins, or `$` to begin with new events. */
  readonly start: string;
  /** Announces new events. */
  readonly notifications: Notifications;
  /** Warns if the server may delete events. */
  readonly eviction: EvictionPolicy;
  /** Provides the clock, and a callback at the end of the current tick of the event loop. */
  readonly system: Pick<System, "clock"> & { readonly platform: Pick<Platform, "endOfTurn"> };
  /** Receives an error if the queue has disappeared from the server. */
  readonly log: Logger;
}

/** Adds a subscription on the server. If its queue disappears later, the subscription recreates it. */
export async function joinRedisQueue(
  store: RedisStore,
  options: RedisConsumerOptions,
): Promise<InternalMember> {
  const { consumerId: consumer, start, notifications, eviction, system: { clock, platform }, log } = options;
  const { topic, queue } = consumer;
  const changeNotifier = new ChangeNotifier(clock, FALLBACK_POLL_INTERVAL);
  const topicSubscription = await notifications.listen(topic, () => changeNotifier.wake());
  eviction.refresh();
  const joinPosition = await store.join(consumer, start).catch((error) => {
    topicSubscription[Symbol.dispose]();
    throw error;
  });
  const acknowledgementBatches = new Batches<string, void>({
    platform,
    sizeOf: () => 0,
    send: (positions) => store.acknowledge(consumer, positions),
  });
  const retryShare = new RetryShare(() => changeNotifier.wake());
  /** The positions of the events that this consumer holds. */
  const heldPositions = new Set<string>();
  /** Position of the last event that was taken. */
  let lastTakenPosition = start === "$" ? joinPosition : start;
  /**
   * The store's connection count at the time of the last request for events. A change means that the connection was
   * lost.
   */
  let { connections } = store;
  /** Set if the server had no events: the change count that was seen, and the time at which the next retry is due. */
  let idleState: { readonly seen: number; readonly due: number } | undefined;
  /** Set while the subscription drains: events after this position are not taken. */
  let drainEndPosition: string | undefined;
  /** Whether this consumer got the last event while the queue has other consumers. */
  let shouldYield = false;
  /** Whether this consumer has failed to handle its last event. */
  let hasFailedLastEvent = false;
  /** Whether this consumer has had events, so that the server counts it as alive only for the length of a lease. */
  let isOnLease = false;

  async function requestEvents(count: number, signal: AbortSignal): Promise<TakeResult> {
    const connectionCount = store.connections;
    acknowledgementBatches.flush();
    try {
      if (connectionCount !== connections) await store.recover(consumer, heldPositions);
      connections = connectionCount;
      return await store.take(consumer, { count, share: retryShare, last: drainEndPosition, signal });
    } catch (error) {
      if (!messageOf(error).includes("NOGROUP")) throw error;
      await store.join(consumer, lastTakenPosition);
      log.error("the queue was gone from Redis, and is created again: events that were only there are lost", {
        topic,
        queue,
      });
      connections = store.connections;
      return await store.take(consumer, { count, share: retryShare, last: drainEndPosition, signal });
    }
  }

  function createReservation(claim: Claim): Reserved {
    const { message, attempt, position, interrupted, unreadable } = claim;
    const settle = async (report: Promise<boolean | void>): Promise<void> => {
      const isNextDue = await report;
      heldPositions.delete(position);
      if (isNextDue) changeNotifier.wake();
    };
    let isAttemptCounted = !interrupted;
    heldPositions.add(position);
    return {
      topic,
      message,
      attempt,
      position,
      unreadable,
      begin: interrupted
        ? async () => {
          await store.count(consumer, claim);
          isAttemptCounted = true;
        }
        : undefined,
      done: () =>
        settle(
          message.key === undefined && attempt === 1
            ? acknowledgementBatches.add(position)
            : store.done(consumer, claim),
        ),
      retry(delay, reason) {
        hasFailedLastEvent = true;
        return settle(store.retry(consumer, claim, { delay, uncounted: false, reason }));
      },
      postpone: (delay) => settle(store.retry(consumer, claim, { delay, uncounted: true })),
      release: ({ begun }) =>
        settle(store.retry(consumer, claim, { delay: 0, uncounted: isAttemptCounted && !begun })),
      giveUp: (reason, attempt = claim.attempt) =>
        settle(store.bury(consumer, { ...claim, attempt }, reason)),
    };
  }

  return {
    lease: store.lease,
    pipelined: true,
    retryShare,

    get warnings() {
      return eviction.warnings;
    },

    async take(count, signal) {
      eviction.refresh();
      if (idleState !== undefined && drainEndPosition === undefined) {
        await changeNotifier.after(idleState.seen, { within: idleState.due - clock.now(), signal });
        const yieldDelay = idleState.seen === changeNotifier.count && hasFailedLastEvent
          ? YIELD_DELAY_AFTER_FAILURE
          : shouldYield
          ? YIELD_DELAY
          : 0;
        if (yieldDelay > 0) await sleep(clock, yieldDelay, { signal, background: true }).catch(() => {});
        shouldYield = false;
      }
      idleState = undefined;
      while (!signal.aborted) {
        const seenChangeCount = changeNotifier.count;
        const { claims, hasOtherConsumers, due, mayHaveMore } = await requestEvents(
          count,
          signal,
        );
        if (claims.length > 0) {
          shouldYield = hasOtherConsumers;
          hasFailedLastEvent = false;
          isOnLease = true;
          lastTakenPosition = claims.at(-1)!.position;
          return claims.map(createReservation);
        }
        if (mayHaveMore) continue;
        notifications.check();
        idleState = { seen: seenChangeCount, due: clock.now() + due };
        break;
      }
      return [];
    },

    async renew({ length }) {
      if (length === 0 && !isOnLease) return;
      isOnLease = length > 0;
      await store.renew(consumer, isOnLease ? store.lease : IDLE_CONSUMER_TTL);
    },

    async retire() {
      drainEndPosition = await store.retire(consumer);
      changeNotifier.wake();
    },

    leave() {
      topicSubscription[Symbol.dispose]();
      changeNotifier.close();
      return store.leave(consumer, drainEndPosition);
    },
  };
}
