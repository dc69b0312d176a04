/**
 * Counts what waits for the queues in Redis.
 *
 * @module
 */

import type { QueueState } from "../../../runtime/broker/broker.ts";
import { text } from "../../../runtime/util/bytes.ts";
import { type Keyspace, timeOf } from "./keys.ts";

/** Returns the queues with a name. */
export async function queuesOf(space: Keyspace): Promise<QueueState[]> {
  /** Counts the events after a position. Redis knows their number only from version 7 on, and not always. */
  async function countAfter(topic: string, after: Uint8Array): Promise<number> {
    for (let total = 0;;) {
      const [count, last] = await space.call("muonCount", [space.key("events", topic), text(after)]) as [
        number,
        Uint8Array,
      ];
      if (count === 0) return total;
      total += count;
      after = last;
    }
  }

  async function stateOf(topic: string, queue: string): Promise<QueueState[]> {
    const reply = await space.call("muonState", [...space.groupKeys(topic, queue), queue]);
    if (reply === null) return [];
    const [members, pending, lag, delivered, first] = reply as [
      number,
      number,
      number,
      Uint8Array,
      Uint8Array,
    ];
    const waiting = pending + (lag < 0 ? await countAfter(topic, delivered) : lag);
    return [{ topic, queue, members, waiting, oldest: first.length === 0 ? undefined : timeOf(text(first)) }];
  }

  const topics = (await space.link.run((client) => client.smembers(space.key("topics")))).toSorted();
  const states = await Promise.all(topics.map(async (topic) => {
    const queues = (await space.link.run((client) => client.hkeys(space.key("queues", topic)))).toSorted();
    return await Promise.all(queues.map((queue) => stateOf(topic, queue)));
  }));
  return states.flat(2);
}
