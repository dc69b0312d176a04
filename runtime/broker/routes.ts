/**
 * Finds the broker of a topic. An external topic belongs to other programs, and has a broker of its own.
 *
 * @module
 */

import type { Logger } from "../system/log.ts";
import type { Platform } from "../system/platform.ts";
import type { Broker, DeadLetters, QueueState, ScheduledState } from "./broker.ts";

/** The key of the {@link Routes} in the broker of a process that has external topics. */
export const ROUTES: unique symbol = Symbol.for("muon.broker.routes");

/** The key of an {@link External} in the options of a broker's plugin. */
export const EXTERNAL: unique symbol = Symbol("muon.broker.external");

/** The key of an option of `read`, for a person who only looks: the read creates nothing, and fails for no body. */
export const LOOKS: unique symbol = Symbol("muon.broker.looks");

/** A queue, as the driver of external topics lists it. */
export interface ExternalQueueState extends QueueState {
  /** Whether the server's name for it is the one that a process's own broker gives, and not this driver's. @default {false} */
  readonly hasDefaultName?: boolean;
}

/** The events that topics have left on the process's own broker when they became external. */
export interface LeftEvents {
  /** The queues in which events wait. */
  readonly queues: readonly QueueState[];
  /** The events for later. */
  readonly scheduled: readonly ScheduledState[];
}

/** The brokers of a process. */
export interface Routes {
  /** The process's own broker. It lists no queue of an external topic. */
  readonly own: Broker;
  /** The brokers of the external topics. */
  readonly external: readonly Broker[];
  /** Returns the broker of an external topic, or of a pattern that has only such topics. */
  find(topic: string): Broker | undefined;
  /** Returns the topics and patterns that are listed for an external broker. No pattern covers `muon.>`. */
  topicsOf(broker: Broker): readonly string[];
  /** Loads the packages that the brokers of some topics need. It connects to none of them. */
  loadClientsOf(topics: readonly string[]): Promise<void>;
  /** Returns the dead letters of some of these brokers as one list. */
  lettersOf(brokers: readonly Broker[]): DeadLetters;
  /** Asks the process's own broker what it still has of external topics. */
  findLeftEvents(): Promise<LeftEvents>;
  /** Logs a warning for each queue and topic with such events. It never throws. */
  warnOfLeftEvents(process: { readonly log: Logger; readonly files: Platform["files"] }): Promise<void>;
}

/** Tells a driver that all its topics are external. The drivers of one process get the same object. */
export type External = Readonly<Record<never, never>>;

/** Returns the part of a plugin's options that says whether its topics are external. The plugin passes that part on. */
export function asExternal(options: object): object {
  return { [EXTERNAL]: externalIn(options) };
}

/** Returns the {@link External} in the options of a driver; `undefined` for the process's own broker. */
export function externalIn(options: object): External | undefined {
  return (options as { readonly [EXTERNAL]?: External })[EXTERNAL];
}

/** Whether the options of `read` have {@link LOOKS}. */
export function onlyLooks(options: object): boolean {
  return LOOKS in options;
}

/** Returns the broker of a topic if the topic is external. */
export function externalBrokerOf(broker: Broker | undefined, topic: string): Broker | undefined {
  return routesOf(broker)?.find(topic);
}

/** Returns the broker that carries a topic. Ask that broker for its abilities. */
export function brokerOf(broker: Broker, topic: string): Broker {
  const routes = routesOf(broker);
  return routes === undefined ? broker : routes.find(topic) ?? routes.own;
}

/** Returns all brokers of a process, its own first. */
export function brokersIn(broker: Broker): readonly Broker[] {
  const routes = routesOf(broker);
  return routes === undefined ? [broker] : [routes.own, ...routes.external];
}

/** Returns the {@link brokersIn} a broker, without the external brokers of other topics than this one. Those may be down. */
export function brokersFor(broker: Broker, topic: string | undefined): readonly Broker[] {
  return brokersIn(broker).filter((one, at) =>
    at === 0 || topic === undefined || one === brokerOf(broker, topic)
  );
}

/** Returns the dead letters of some of the {@link brokersIn} a broker. */
export function lettersOf(broker: Broker, some: readonly Broker[]): DeadLetters | undefined {
  return routesOf(broker)?.lettersOf(some) ?? some[0]?.deadLetters;
}

/** Returns the routes of a process's broker; `undefined` if the process has no external topic. */
export function routesOf(broker: Broker | undefined): Routes | undefined {
  return (broker as { readonly [ROUTES]?: Routes } | undefined)?.[ROUTES];
}
