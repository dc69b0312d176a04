/**
 * Counts the events that wait in each queue in Redis.
 *
 * @module
 */

import type { QueueState } from "../../../runtime/broker/broker.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import type { Keyspace } from "./keys.ts";

/** Counts the events of a topic after a position, up to the position `through` or to the end. */
export async function countEvents(
  keyspace: Keyspace,
  { topic, after, through = "+" }: {
    readonly topic: string;
    readonly after: string;
    readonly through?: string;
  },
): Promise<number> {
  for (let totalCount = 0;;) {
    const reply = await keyspace.call("muonCount", [keyspace.key("events", topic), after, through]);
    const [count, lastPosition] = reply as [number, Uint8Array];
    if (count === 0) return totalCount;
    totalCount += count;
    after = text(lastPosition);
  }
}

/** Returns the state of each named queue. */
export async function readQueueStates(keyspace: Keyspace): Promise<QueueState[]> {
  async function readQueueState(topic: string, queue: string): Promise<QueueState[]> {
    const reply = await keyspace.call("muonState", [...keyspace.groupKeys(topic, queue), queue]);
    if (reply === null) return [];
    const [consumerCount, pendingCount, lag, lastDeliveredPosition, oldest, pausedFlag] = reply as [
      number,
      number,
      number,
      Uint8Array,
      number,
      number,
    ];
    // Redis reports the lag only since version 7, and not always.
    const waitingCount = pendingCount +
      (lag < 0 ? await countEvents(keyspace, { topic, after: text(lastDeliveredPosition) }) : lag);
    return [{
      topic,
      queue,
      members: consumerCount,
      waiting: waitingCount,
      oldest: oldest < 0 ? undefined : oldest,
      ...pausedFlag === 1 && { paused: true },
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
