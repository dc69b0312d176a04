/**
 * Pauses, lists and purges a queue of the `redis` broker, and runs or deletes one of its events.
 *
 * @module
 */

import { PAGE_BYTES } from "../../../runtime/broker/rules.ts";
import {
  type ChangeResult,
  type QueueControl,
  type WaitingMessage,
  waitingStateOf,
} from "../../../runtime/broker/queue_control.ts";
import { looseText, text } from "../../../runtime/base/util/bytes.ts";
import { countEvents } from "./backlog.ts";
import { checkPosition, type Keyspace, type Reply, timeOfPosition } from "./keys.ts";
import { messageOf, type RedisStore } from "./commands.ts";

/** An event in the reply of `muonWaiting`. */
type WaitingReply = readonly [
  position: Uint8Array,
  fields: Uint8Array[],
  attempts: number,
  due: number | null,
  isReserved: number | null,
  lastError: Uint8Array | null,
];

/** Returns the operations on a queue, or `undefined` if the server has no such queue. */
export async function controlRedisQueue(
  keyspace: Keyspace,
  { topic, queue, store }: { readonly topic: string; readonly queue: string; readonly store: RedisStore },
): Promise<QueueControl | undefined> {
  if (!await store.hasQueue(topic, queue)) return undefined;
  const call = (script: string, ...args: readonly unknown[]): Promise<Reply> =>
    keyspace.call(script, [
      ...keyspace.groupKeys(topic, queue),
      keyspace.key("postponed", topic, queue),
      queue,
      ...args,
    ]);

  /** Removes the delivered events up to a position that no handler has, and returns their number. */
  async function removeDelivered(through: string, which: "blocked" | "all"): Promise<number> {
    let total = 0;
    for (let after = "0-0"; after !== "";) {
      const [count, next] = await call("muonPurge", after, through, which) as [number, Uint8Array];
      total += count;
      after = text(next);
    }
    return total;
  }

  return {
    async setPaused(isPaused) {
      await call("muonPause", Number(isPaused));
    },

    async list({ after = "0-0", limit }) {
      checkPosition(after);
      const page: WaitingMessage[] = [];
      // Call again after a short reply, because the script skips the dead letters that other queues get again.
      for (let bytes = 0; after !== "" && page.length < limit && bytes < PAGE_BYTES;) {
        const reply = await call("muonWaiting", after, limit - page.length, PAGE_BYTES - bytes);
        const [now, next, events] = reply as [number, Uint8Array, WaitingReply[]];
        after = text(next);
        for (const [positionBytes, fields, attempts, due, isReserved, lastError] of events) {
          const position = text(positionBytes);
          const { message } = messageOf(fields, position);
          bytes += message.body.length;
          page.push({
            position,
            message,
            attempts,
            lastError: lastError === null ? undefined : looseText(lastError),
            ...waitingStateOf({ due, time: timeOfPosition(position), isReserved: isReserved === 1 }, now),
          });
        }
      }
      return page;
    },

    lastPosition: () => store.head(topic),

    async change(position, action) {
      checkPosition(position);
      for (;;) {
        const result = text(await call("muonChange", position, action) as Uint8Array);
        if (result !== "") return result as ChangeResult;
      }
    },

    async purge(through) {
      checkPosition(through!);
      const [after, last] = (await call("muonSkip", through) as Uint8Array[]).map((position) =>
        text(position)
      );
      // Remove the blocked events first, because removing an event makes the next event with its key due.
      const deliveredCount = await removeDelivered(through!, "blocked") +
        await removeDelivered(through!, "all");
      return deliveredCount + await countEvents(keyspace, { topic, after: after!, through: last! });
    },
  };
}
