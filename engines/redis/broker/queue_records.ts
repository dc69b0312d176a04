/**
 * The owners of the queues in the `redis` broker, and the times of the first queues.
 *
 * @module
 */

import type { FirstQueues, QueueOwners } from "../../../runtime/broker/queue_records.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import type { RedisScript } from "../client/redis.ts";
import type { Keyspace } from "./keys.ts";
import { RUN_EVEN_IF_FULL_LUA } from "./queue_scripts.ts";
import { requirePermissions } from "./rights.ts";

/** The Lua script for these records, by name. */
export const QUEUE_RECORD_SCRIPTS: Readonly<Record<string, RedisScript>> = {
  /**
   * Sets a field of a hash, and returns its value. It runs on a full server, which subscribers must be able to empty.
   * KEYS: the hash. ARGV: HSET or HSETNX, field, value.
   */
  muonRecord: {
    numberOfKeys: 1,
    lua: `${RUN_EVEN_IF_FULL_LUA}
${requirePermissions("HGET")}
redis.call(ARGV[1], KEYS[1], ARGV[2], ARGV[3])
return redis.call('HGET', KEYS[1], ARGV[2])`,
  },
};

/** Returns the records of a namespace's queues. */
export function redisQueueRecords(
  keyspace: Keyspace,
): { readonly owners: QueueOwners; readonly firstQueues: FirstQueues } {
  const { connection } = keyspace;
  const notesKeyOf = (topic: string, queue: string): string => keyspace.key("notes", topic, queue);
  const owners: QueueOwners = {
    get: async (topic, queue) =>
      await connection.run((client) => client.hget(notesKeyOf(topic, queue), "owner")) ?? undefined,
    claim: async (topic, queue, service) =>
      text(
        await keyspace.call("muonRecord", [
          notesKeyOf(topic, queue),
          "HSETNX",
          "owner",
          service,
        ]) as Uint8Array,
      ),
    async release(topic, queue) {
      await connection.run((client) => client.hdel(notesKeyOf(topic, queue), "owner"));
    },
  };
  const firstQueues: FirstQueues = {
    async isFirst(topic) {
      const queues = await connection.run((client) => client.hgetall(keyspace.key("queues", topic)));
      return Object.keys(queues).length === 0 &&
        await connection.run((client) => client.sismember(keyspace.key("had-queue"), topic)) === 0;
    },
    async timeOf(topic) {
      const time = await connection.run((client) => client.hget(keyspace.key("first-queue"), topic));
      return time === null ? undefined : Number(time);
    },
    async record(topic, time) {
      await keyspace.call("muonRecord", [keyspace.key("first-queue"), "HSET", topic, time]);
    },
  };
  return { owners, firstQueues };
}
