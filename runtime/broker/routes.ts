/**
 * Finds the broker of a topic. An external topic belongs to other programs, and has a broker of its own.
 *
 * @module
 */

import type { Broker, DeadLetters, QueueState } from "./broker.ts";

/** A queue, as the driver of external topics lists it. */
export interface ExternalQueueState extends QueueState {
  /**
   * Whether the queue's name on the server follows the naming of a process's own broker, instead of the naming of this
   * driver. @default {false}
   */
  readonly hasDefaultName?: boolean;
}

/** Returns the broker of a topic if the topic is external. */
export function externalBrokerOf(broker: Broker | undefined, topic: string): Broker | undefined {
  return broker?.externalRoutes?.find(topic);
}

/** Returns the broker that carries a topic. Check abilities on the returned broker, because they differ between brokers. */
export function brokerOf(broker: Broker, topic: string): Broker {
  const routes = broker.externalRoutes;
  return routes === undefined ? broker : routes.find(topic) ?? routes.own;
}

/** Returns all brokers of a process, its own first. */
export function allBrokersOf(broker: Broker): readonly Broker[] {
  const routes = broker.externalRoutes;
  return routes === undefined ? [broker] : [routes.own, ...routes.external];
}

/**
 * Like {@link allBrokersOf}, but leaves out the external brokers that do not carry `topic`, because they may be down.
 * Without a topic, returns all brokers.
 */
export function brokersForTopic(broker: Broker, topic: string | undefined): readonly Broker[] {
  return allBrokersOf(broker).filter((candidate, at) =>
    at === 0 || topic === undefined || candidate === brokerOf(broker, topic)
  );
}

/** Returns the dead letters of `selectedBrokers`, which are some of the brokers that {@link allBrokersOf} returns. */
export function deadLettersOfBrokers(
  broker: Broker,
  selectedBrokers: readonly Broker[],
): DeadLetters | undefined {
  return broker.externalRoutes?.lettersOf(selectedBrokers) ?? selectedBrokers[0]?.deadLetters;
}
