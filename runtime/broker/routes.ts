/**
 * Finds the broker of a topic. An external topic belongs to other programs, and has a broker of its own.
 *
 * @module
 */

import type { Logger } from "../base/log/log.ts";
import type { Platform } from "../base/system/platform.ts";
import type { Broker, DeadLetters, QueueState, ScheduledState } from "./broker.ts";

/** The property key under which a process's broker has its {@link Routes}, if the process has external topics. */
export const ROUTES: unique symbol = Symbol.for("muon.broker.routes");

/** The property key under which the options of a broker plugin have the {@link ExternalMarker}. */
export const EXTERNAL_MARKER_KEY: unique symbol = Symbol("muon.broker.external");

/**
 * The key of a `read` option for a person who only inspects a topic. With this option, the read creates nothing on the
 * server, and does not fail on an unreadable body.
 */
export const INSPECT_ONLY: unique symbol = Symbol("muon.broker.looks");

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

/** A marker that tells a driver that all its topics are external. All drivers of one process get the same object. */
export type ExternalMarker = Readonly<Record<never, never>>;

/**
 * Returns only the {@link ExternalMarker} of a plugin's options, as an object that the plugin spreads into the options
 * of its driver.
 */
export function pickExternalMarker(options: object): object {
  return { [EXTERNAL_MARKER_KEY]: externalMarkerOf(options) };
}

/** Returns the {@link ExternalMarker} in the options of a driver; `undefined` for the process's own broker. */
export function externalMarkerOf(options: object): ExternalMarker | undefined {
  return (options as { readonly [EXTERNAL_MARKER_KEY]?: ExternalMarker })[EXTERNAL_MARKER_KEY];
}

/** Whether the options of `read` contain {@link INSPECT_ONLY}, which marks a read that only inspects the topic. */
export function isInspectOnly(options: object): boolean {
  return INSPECT_ONLY in options;
}

/** Returns the broker of a topic if the topic is external. */
export function externalBrokerOf(broker: Broker | undefined, topic: string): Broker | undefined {
  return routesOf(broker)?.find(topic);
}

/** Returns the broker that carries a topic. Check abilities on the returned broker, because they differ between brokers. */
export function brokerOf(broker: Broker, topic: string): Broker {
  const routes = routesOf(broker);
  return routes === undefined ? broker : routes.find(topic) ?? routes.own;
}

/** Returns all brokers of a process, its own first. */
export function allBrokersOf(broker: Broker): readonly Broker[] {
  const routes = routesOf(broker);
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
  return routesOf(broker)?.lettersOf(selectedBrokers) ?? selectedBrokers[0]?.deadLetters;
}

/** Returns the routes of a process's broker; `undefined` if the process has no external topic. */
export function routesOf(broker: Broker | undefined): Routes | undefined {
  return (broker as { readonly [ROUTES]?: Routes } | undefined)?.[ROUTES];
}
