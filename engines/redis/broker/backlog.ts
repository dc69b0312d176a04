/**
 * Counts the events that wait in each queue in Redis.
 *
 * @module
 */

import type { QueueState } from "../../../runtime/broker/broker.ts";
import { text } from "../../../runtime/util/bytes.ts";
import { type Keyspace, timeOfPosition } from "./keys.ts";

/** Returns the state of each named queue. */
export async function readQueueStates(keyspace: Keyspace): Promise<QueueState[]> {
  /** Counts the events after a position. Redis reports this number itself only since version 7, and not always. */
  async function countEventsAfter(topic: string, after: Uint8Array): Promise<number> {
    for (let totalCount = 0;;) {
      const [count, lastPosition] = await keyspace.call("muonCount", [
        keyspace.key("events", topic),
        text(after),
      ]) as [
        number,
        Uint8Array,
      ];
      if (count === 0) return totalCount;
      totalCount += count;
      after = lastPosition;
    }
  }

  async function readQueueState(topic: string, queue: string): Promise<QueueState[]> {
    const reply = await keyspace.call("muonState", [...keyspace.groupKeys(topic, queue), queue]);
    if (reply === null) return [];
    const [consumerCount, pendingCount, lag, lastDeliveredPosition, oldestPosition] = reply as [
      number,
      number,
      number,
      Uint8Array,
      Uint8Array,
    ];
    const waitingCount = pendingCount +
      (lag < 0 ? await countEventsAfter(topic, lastDeliveredPosition) : lag);
    return [{
      topic,
      queue,
      members: consumerCount,
      waiting: waitingCount,
      oldest: oldestPosition.length === 0 ? undefined : timeOfPosition(text(oldestPosition)),
    }];
  }

  const topics = (await keyspace.connection.run((client) => client.smembers(keyspace.key("topics"))))
    .toSorted();
  const states = await Promise.all(topics.map(async (topic) => {
    const queues = (await keyspace.connection.run((client) => client.hkeys(keyspace.key("queues", topic))))
      .toSorted();
    return await Promise.all(queues.map((queue) => readQueueState(topic, queue)));
  }));
  return states.flat(2);
}
