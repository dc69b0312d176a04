/**
 * Finds the broker of a topic. An external topic belongs to other programs, and has a broker of its own.
 *
 * @module
 */

import type { Logger } from "../base/log/log.ts";
import type { Platform } from "../base/system/platform.ts";
import type { Broker, DeadLetters, QueueState, ScheduledState } from "./broker.ts";

/** A queue, as the driver of external topics lists it. */
export interface ExternalQueueState extends QueueState {
  /**
   * Whether the queue's name on the server follows the naming of a process's own broker, instead of the naming of this
   * driver. @default {false}
   */
  readonly hasDefaultName?: boolean;
}

/** The events that remained on the process's own broker when their topics became external. */
export interface LeftoverEvents {
  /** The queues in which events wait. */
  readonly queues: readonly QueueState[];
  /** The delayed events. */
  readonly scheduled: readonly ScheduledState[];
}

/** The brokers of a process. */
export interface Routes {
  /** The process's own broker. It lists no queue of an external topic. */
  readonly own: Broker;
  /** The brokers of the external topics. */
  readonly external: readonly Broker[];
  /** Returns the broker of an external topic, or of a pattern that matches only external topics. */
  find(topic: string): Broker | undefined;
  /**
   * Returns the topics and patterns that are configured for an external broker. A pattern never includes the topics
   * under `muon.>`.
   */
  topicsOf(broker: Broker): readonly string[];
  /** Loads the client packages that the brokers of the given topics need, without connecting to any broker. */
  loadClientsOf(topics: readonly string[]): Promise<void>;
  /** Returns the dead letters of the given brokers as one list. */
  lettersOf(brokers: readonly Broker[]): DeadLetters;
  /** Queries the process's own broker for events that it still has in external topics. */
  findLeftEvents(): Promise<LeftoverEvents>;
  /** Logs a warning for each queue and topic that {@link findLeftEvents} reports. This method never throws. */
  warnOfLeftEvents(process: { readonly log: Logger; readonly files: Platform["files"] }): Promise<void>;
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
