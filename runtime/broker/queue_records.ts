/**
 * What a broker records about the creation of its queues: who owns each, and when a topic got its first.
 *
 * @module
 */

import { MuonError } from "../base/model/errors.ts";
import type { ReadFrom } from "../base/model/event.ts";

/**
 * How long the queues of a topic count as deployed together, and how far before the first one they begin, in ms. The
 * publisher of a new topic may be up before its subscribers, and they may start in any order.
 */
const FIRST_QUEUE_WINDOW = 600_000;

/** The services that own the queues. An owner is deleted with its queue. */
export interface QueueOwners {
  /** Returns the owner of a queue, if the queue exists and has one. */
  get(topic: string, queue: string): Promise<string | undefined>;
  /** Makes a service the owner of an existing queue that has none, in one step. Returns the queue's owner. */
  claim(topic: string, queue: string, service: string): Promise<string>;
  /** Leaves a queue without an owner. */
  release(topic: string, queue: string): Promise<void>;
}

/** The first queue of each topic. Times are in ms since the epoch. */
export interface FirstQueues {
  /** Whether `queue` would be the first queue that the topic has ever had. */
  isFirst(topic: string, queue: string): Promise<boolean>;
  /** Returns when the topic's first queue was created, if that is recorded. */
  timeOf(topic: string): Promise<number | undefined>;
  /** Records when the topic's first queue is created. With 0, all later queues begin with new events. */
  record(topic: string, time: number): Promise<void>;
}

/**
 * Returns the name of a row in a broker's table of topics, whose column `retention` has the time of the topic's first
 * queue. No topic can have this name, because it contains a space.
 */
export function firstQueueRowOf(topic: string): string {
  return `${topic} first queue`;
}

/**
 * Returns where a queue without `from` begins if it is created now, or `undefined` if it begins with new events. Call this
 * before each queue is joined, because it records the time of the first.
 */
export async function defaultStartOf(
  firstQueues: FirstQueues,
  { topic, queue, now }: { readonly topic: string; readonly queue: string; readonly now: number },
): Promise<ReadFrom | undefined> {
  let time = now;
  // Record the time before the queue exists, so that whoever sees the queue also finds the time.
  if (await firstQueues.isFirst(topic, queue)) await firstQueues.record(topic, now);
  else time = await firstQueues.timeOf(topic) ?? 0;
  return now - time > FIRST_QUEUE_WINDOW ? undefined : { time: Math.max(0, time - FIRST_QUEUE_WINDOW) };
}

/** Returns the error for a service that subscribes to the queue of another. */
export function foreignQueueError(
  { topic, queue, service, owner }: Readonly<Record<"topic" | "queue" | "service" | "owner", string>>,
): MuonError {
  return new MuonError(
    "failed_precondition",
    `The queue "${queue}" of "${topic}" belongs to the service "${owner}", so "${service}" would take its events. Give ` +
      "each service its own queue. If they are meant to share it, add sharedQueue: true to the subscription. If " +
      `"${service}" replaces "${owner}", run: muon events --release ${queue}`,
    { id: "muon.broker" },
  );
}
