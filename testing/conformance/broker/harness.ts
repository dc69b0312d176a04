/**
 * What the tests of brokers share.
 *
 * @module
 */

import type { Broker, Delivery, LegacyBroker, Message } from "../../../runtime/broker/broker.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";

/** Three brokers that share a backend, as in three processes. Disposing the harness disposes all of them. */
export interface BrokerHarness extends AsyncDisposable {
  /** The broker that publishes. */
  readonly here: Broker | LegacyBroker;
  /** A broker that subscribes. */
  readonly there: Broker | LegacyBroker;
  /** Another broker that subscribes. */
  readonly other: Broker | LegacyBroker;
  /** Lets `ms` milliseconds pass, on a virtual clock or by waiting, and finishes the I/O that is due by then. */
  advance(ms: number): Promise<void>;
  /**
   * How long a test lets pass to show what happens after a minute, in ms. Brokers that run in real time use less, with a
   * shorter reservation of events.
   *
   * @default {60_000}
   */
  readonly minute?: number;
  /**
   * `false`: the broker does not know its subscribers, so `publish` always reports that 1 accepted. `"any"`: it reports 0
   * without subscribers, and else 1.
   *
   * @default {true}
   */
  readonly counts?: boolean | "any";
  /** `"ready"`: `queues` counts only the events that no member has, and does not know the oldest. @default {"all"} */
  readonly backlog?: "all" | "ready";
  /**
   * `false`: the server takes no acknowledgement from a process that has lost its reservation. `"keyless"`: it does, but a
   * retry with a key waits in its member, and is not stopped by it.
   *
   * @default {true}
   */
  readonly lateSuccess?: boolean | "keyless";
  /** `false`: the server may give each retry to the member that has just failed. @default {true} */
  readonly avoidsMember?: boolean;
  /** Whether a retry goes to any member of the queue, and not first to the same. @default {can.durable} */
  readonly retriesOnServer?: boolean;
  /** `false`: the server counts each delivery, so a crash uses up an attempt of every event that it interrupts. @default {true} */
  readonly suspects?: boolean;
  /** The dead letters of the subscribers. */
  deadLetters(): readonly { readonly message: Message; readonly reason: string; readonly attempts: number }[];
  /** Returns the brokers' time, in ms since the epoch. @default {Date.now} */
  readonly wall?: () => number;
  /** A size of the body, in bytes, that the brokers refuse. @default {sizes are not tested} */
  readonly tooLarge?: number;
  /** Starts one more broker, with a clock object of its own. For durable brokers. @default {crashes are not tested} */
  start?(): Promise<BrokerProcess> | BrokerProcess;
  /** Makes the backend lose all its data. For durable brokers. @default {that is not tested} */
  empty?(): Promise<void> | void;
  /** Makes the backend refuse further messages of a topic that has one. @default {that is not tested} */
  block?(topic: string): Promise<void> | void;
}

/** A broker as in a process that can fail. The harness disposes it. */
export interface BrokerProcess {
  /** The broker. */
  readonly broker: Broker;
  /** From now on, nothing passes between it and the backend. */
  freeze(): void;
  /** Lets pass what was held back. */
  thaw(): void;
  /** Cuts it off from the backend for good. */
  kill(): void;
}

/** Settings of the brokers under test. */
export interface BrokerSettings {
  /** Maximum number of deliveries before a message becomes a dead letter. */
  readonly attempts: number;
  /**
   * Maximum number of messages that wait for one subscription. `undefined`: the backend's own limit, which is not
   * tested.
   */
  readonly capacity: number | undefined;
}

/** The topic of most tests. */
export const TOPIC = "user.created";

/** Creates a message with a text body. */
export function messageOf(id: string, body = "{}"): Message {
  return {
    id,
    header: { "Content-Type": "application/json", "Micro-Topic": TOPIC, "Micro-Id": id, "tenant": "acme" },
    body: utf8(body),
  };
}

/** Defines a test, which gets a new harness. */
export type Run = (
  title: string,
  body: (harness: BrokerHarness) => Promise<void>,
  wants?: BrokerSettings,
) => void;

/** Subscribes to the topic and returns the list to which deliveries are added. */
export async function collect(
  broker: Broker | LegacyBroker,
  topic: string,
  queue?: string,
): Promise<Delivery[]> {
  const got: Delivery[] = [];
  await broker.subscribe(topic, (delivery) => {
    got.push(delivery);
  }, { queue });
  return got;
}

/** Lets time pass until the condition is true, at most `limit` ms. */
export async function until(harness: BrokerHarness, condition: () => boolean, limit = 10_000): Promise<void> {
  for (let i = 0; i < limit / 10; i++) {
    if (condition()) return;
    await harness.advance(10);
  }
  throw new Error(`It was not so after ${limit / 1_000} s: ${condition}`);
}

/** Returns what `accepted` must be for that many subscribers. */
export function acceptedBy(subscribers: number, { counts = true }: BrokerHarness): number {
  return counts === "any" ? Math.min(1, subscribers) : counts ? subscribers : 1;
}

/** Whether retries wait on the server, and not in the memory of a subscriber. */
export function retriesOnServer(harness: BrokerHarness): boolean {
  return harness.retriesOnServer ?? harness.there.can.durable;
}

/** Returns what the promise rejects with. */
export async function rejection(promise: Promise<unknown>): Promise<unknown> {
  try {
    await promise;
  } catch (error) {
    return error;
  }
  throw new Error("It resolved, and should have rejected");
}

/** Resolves when the signal is aborted. */
export function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve();
    else signal.addEventListener("abort", () => resolve(), { once: true });
  });
}

/** Returns the ids of the messages. */
export function ids(deliveries: readonly Delivery[]): string[] {
  return deliveries.map(({ message }) => message.id);
}

/** Returns a sorted copy. */
export function sorted(list: readonly string[]): string[] {
  return [...list].sort();
}
