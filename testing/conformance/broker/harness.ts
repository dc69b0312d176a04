/**
 * The types and helpers that the conformance tests of brokers share.
 *
 * @module
 */

import type { Broker, Delivery, Message } from "../../../runtime/broker/broker.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";

/** Three brokers that share a backend, as if they ran in three processes. Disposing the harness disposes all of them. */
export interface BrokerHarness extends AsyncDisposable {
  /** The broker that publishes. */
  readonly here: Broker;
  /** A broker that subscribes. */
  readonly there: Broker;
  /** Another broker that subscribes. */
  readonly other: Broker;
  /** Lets `ms` milliseconds pass, on a virtual clock or by waiting, and finishes the I/O that is due by then. */
  advance(ms: number): Promise<void>;
  /**
   * The time that a test lets pass to simulate a minute, in ms. Brokers that run in real time use a shorter time,
   * together with a shorter reservation of events.
   *
   * @default {60_000}
   */
  readonly minute?: number;
  /**
   * What `publish` reports as `accepted`. `true`: the number of subscribers. `false`: always 1, because the broker does
   * not know its subscribers. `"any"`: 0 without subscribers, and otherwise 1.
   *
   * @default {true}
   */
  readonly counts?: boolean | "any";
  /**
   * Which events `queues` counts as waiting. With `"ready"`, it counts only the events that no consumer is handling,
   * and does not report the oldest event. With `"undeliveredAge"`, it counts all events, but reports the oldest of those
   * that were never delivered. @default {"all"}
   */
  readonly backlog?: "all" | "ready" | "undeliveredAge";
  /**
   * Whether the server accepts an acknowledgement from a process that has lost its reservation of the event. With
   * `"keyless"`, the server accepts it, but that does not stop the retry of an event with a key, because such a retry
   * waits in its consumer.
   *
   * @default {true}
   */
  readonly lateSuccess?: boolean | "keyless";
  /**
   * Whether a retry avoids the consumer that has just failed. With `false`, the server may give each retry to that same
   * consumer. @default {true}
   */
  readonly avoidsMember?: boolean;
  /**
   * Whether retries wait on the server and go to any consumer of the queue, instead of going to the same consumer
   * first. @default {can.durable}
   */
  readonly retriesOnServer?: boolean;
  /**
   * Whether the broker can single out an event that crashes its process. With `false`, the server counts each delivery,
   * so a crash uses up an attempt of every event that it interrupts. @default {true}
   */
  readonly suspects?: boolean;
  /** Returns the dead letters of the subscribers. */
  deadLetters(): readonly { readonly message: Message; readonly reason: string; readonly attempts: number }[];
  /** Returns the brokers' time, in ms since the epoch. @default {Date.now} */
  readonly wall?: () => number;
  /** A body size, in bytes, that the brokers refuse as too large. @default {sizes are not tested} */
  readonly tooLarge?: number;
  /**
   * Starts one more broker with its own clock object, which a test can freeze or kill. For durable brokers.
   * @default {crashes are not tested}
   */
  start?(): Promise<BrokerProcess> | BrokerProcess;
  /** Makes the backend lose all its data. For durable brokers. @default {data loss is not tested} */
  empty?(): Promise<void> | void;
  /**
   * Makes the backend refuse further messages for a topic that already has a message.
   * @default {blocked topics are not tested}
   */
  block?(topic: string): Promise<void> | void;
}

/** A broker in a simulated process that can freeze or crash. The harness disposes it. */
export interface BrokerProcess {
  /** The broker of this process. */
  readonly broker: Broker;
  /** Holds back all traffic between this broker and the backend, until `thaw` is called. */
  freeze(): void;
  /** Ends a freeze, and delivers the traffic that was held back. */
  thaw(): void;
  /** Disconnects this broker from the backend permanently, as a crash does. */
  kill(): void;
}

/** Settings of the brokers under test. */
export interface BrokerSettings {
  /** Maximum number of deliveries before a message becomes a dead letter. */
  readonly attempts: number;
  /**
   * The maximum number of messages that may wait for one subscription. `undefined` means the backend's own limit, which
   * is not tested.
   */
  readonly capacity: number | undefined;
}

/** The topic that most tests use. */
export const TOPIC = "user.created";

/** Creates a message with a text body. */
export function messageOf(id: string, body = "{}"): Message {
  return {
    id,
    header: { "Content-Type": "application/json", "Micro-Topic": TOPIC, "Micro-Id": id, "tenant": "acme" },
    body: utf8(body),
  };
}

/** A function that defines a test. Each test gets a new harness. */
export type Run = (
  title: string,
  body: (harness: BrokerHarness) => Promise<void>,
  wants?: BrokerSettings,
) => void;

/** Subscribes to a topic, and returns the list to which each delivery is appended. */
export async function collectDeliveries(
  broker: Broker,
  topic: string,
  queue?: string,
): Promise<Delivery[]> {
  const deliveries: Delivery[] = [];
  await broker.subscribe(topic, (delivery) => {
    deliveries.push(delivery);
  }, { queue });
  return deliveries;
}

/** Advances the harness's time until the condition is true. Throws after `limit` ms. */
export async function until(harness: BrokerHarness, condition: () => boolean, limit = 10_000): Promise<void> {
  for (let i = 0; i < limit / 10; i++) {
    if (condition()) return;
    await harness.advance(10);
  }
  throw new Error(`It was not so after ${limit / 1_000} s: ${condition}`);
}

/** Returns the value of `accepted` that a receipt must have for this number of subscribers. */
export function expectedAccepted(subscribers: number, { counts = true }: BrokerHarness): number {
  return counts === "any" ? Math.min(1, subscribers) : counts ? subscribers : 1;
}

/** Whether retries wait on the server, and not in the memory of a subscriber. */
export function retriesOnServer(harness: BrokerHarness): boolean {
  return harness.retriesOnServer ?? harness.there.can.durable;
}

/** Returns the error that the promise rejects with. Throws if the promise resolves. */
export async function rejectionOf(promise: Promise<unknown>): Promise<unknown> {
  try {
    await promise;
  } catch (error) {
    return error;
  }
  throw new Error("It resolved, and should have rejected");
}

/** Resolves when the signal is aborted. */
export function whenAborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve();
    else signal.addEventListener("abort", () => resolve(), { once: true });
  });
}

/** Returns the message ids of the deliveries. */
export function messageIdsOf(deliveries: readonly Delivery[]): string[] {
  return deliveries.map(({ message }) => message.id);
}

/** Returns a sorted copy of a list. */
export function sorted(list: readonly string[]): string[] {
  return [...list].sort();
}
