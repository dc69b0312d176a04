/**
 * The scripts of the `redis` broker. Redis runs each of them as one atomic step.
 *
 * Each topic is a stream, and each queue is a consumer group of that stream. A subscription without a queue has a group
 * of its own. Redis tracks which consumer holds which event, until the consumer acknowledges the event.
 *
 * In a namespace, or on a cluster, a hash tag replaces the prefix `muon` of the following keys.
 *
 * | key | type | holds |
 * | --- | --- | --- |
 * | `muon:events:TOPIC` | stream | the events; also the channel that announces changes |
 * | `muon:queues:TOPIC` | hash | named queue → when one of its consumers was last seen |
 * | `muon:alone:TOPIC` | sorted set | subscriptions without a queue, by the time when they expire |
 * | `muon:members:TOPIC:QUEUE` | sorted set | consumers, by the time when other consumers take over their events |
 * | `muon:due:TOPIC:QUEUE` | sorted set | events to deliver again, by the time when they are due |
 * | `muon:busy:TOPIC:QUEUE` | hash | ordering key with an unhandled event → the position of that event |
 * | `muon:blocked:TOPIC:QUEUE` | sorted set | events that wait for an earlier event with the same key |
 * | `muon:postponed:TOPIC:QUEUE` | sorted set | an index of the events in `due` that have used no attempt |
 * | `muon:interrupted:TOPIC:QUEUE` | set | events whose last delivery ended without a result |
 * | `muon:notes:TOPIC:QUEUE` | hash | `paused` → 1; `owner` → its service; position of an event → why its last failed attempt has failed |
 * | `muon:later` | sorted set | topics with delayed events, by the time when their first event is due |
 * | `muon:later-times:TOPIC` | sorted set | the sequence number and id of each delayed event, by due time |
 * | `muon:later-events:TOPIC` | hash | `=ID` → the delayed event; `count` → the last sequence number |
 * | `muon:relayed` | sorted set | the deduplication ids of the latest events from outboxes, by their time in seconds |
 * | `muon:id` | string | a random id of the broker, created when an outbox first requests it |
 * | `muon:retention` | hash | topic → its retention in ms, or 0 for the default; unlisted topics are not swept |
 * | `muon:dead` | stream | dead letters, with a copy of the event |
 * | `muon:topics` | set | all topics |
 * | `muon:had-queue` | set | topics of which a queue was deleted |
 * | `muon:first-queue` | hash | topic → when its first queue was created |
 * | `muon:deleted` | hash | topic → position of the last event that was deleted |
 *
 * @module
 */

import { PAGE_BYTES } from "../../../runtime/broker/rules.ts";
import type { RedisScript } from "../client/redis.ts";
import { CONTROL_SCRIPTS } from "./control_scripts.ts";
import { DELAYED_EVENT_SCRIPTS } from "./delayed_events.ts";
import { QUEUE_RECORD_SCRIPTS } from "./queue_records.ts";
import { QUEUE_SCRIPTS, RUN_EVEN_IF_FULL_LUA, SIZE_OF_LUA } from "./queue_scripts.ts";
import { requirePermissions } from "./rights.ts";

/**
 * Lua that defines `page`, which returns the next entries of a stream, up to a size limit. `XRANGE` alone cannot stop
 * at a number of bytes.
 */
const PAGE_LUA = `${SIZE_OF_LUA}
local function page(stream, after, count, last)
  local found, bytes = {}, 0
  while #found < count and bytes < ${PAGE_BYTES} do
    local entry = redis.call('XRANGE', stream, '(' .. after, last or '+', 'COUNT', 1)[1]
    if not entry then break end
    found[#found + 1] = entry
    after = entry[1]
    bytes = bytes + sizeOf(entry[2])
  end
  return found
end`;

/** All Lua scripts of the broker, by name. */
export const BROKER_SCRIPTS: Readonly<Record<string, RedisScript>> = {
  ...QUEUE_SCRIPTS,
  ...CONTROL_SCRIPTS,
  ...DELAYED_EVENT_SCRIPTS,
  ...QUEUE_RECORD_SCRIPTS,

  /**
   * Stores the retention of a topic. KEYS: retention. ARGV: topic, retention in ms. The value 0, which means the
   * default, does not replace a stored retention.
   */
  muonRetain: {
    numberOfKeys: 1,
    lua: `${RUN_EVEN_IF_FULL_LUA}
return redis.call(ARGV[2] == '0' and 'HSETNX' or 'HSET', KEYS[1], ARGV[1], ARGV[2])`,
  },

  /**
   * Lets only one process proceed in each period. KEYS: any key, to use as the lock. ARGV: the period in ms. Returns
   * nothing to the other processes.
   */
  muonTurn: {
    numberOfKeys: 1,
    lua: `
if redis.call('EXISTS', KEYS[1]) == 1 then return false end${RUN_EVEN_IF_FULL_LUA}
return redis.call('SET', KEYS[1], 1, 'PX', ARGV[1])`,
  },

  /**
   * Counts one page of events. KEYS: events. ARGV: the position after which to begin, the last position to count. Returns
   * the number of events, and the position of the last.
   */
  muonCount: {
    numberOfKeys: 1,
    lua: `${PAGE_LUA}
local found = page(KEYS[1], ARGV[1], 512, ARGV[2])
return { #found, found[1] and found[#found][1] or '' }`,
  },

  /**
   * Adds events to their topics.
   *
   * KEYS: the keys `events`, `queues` and `alone` of each topic, and then the keys `relayed` and `topics`.
   *
   * ARGV: the topics, and then for each event: the 1-based index of its topic, id, header, body, "=key" or "", and
   * its deduplication id or "".
   *
   * Returns the number of receivers of each topic.
   */
  muonPublish: {
    lua: `
local t = redis.call('TIME')
local topics, receivers = (#KEYS - 2) / 3, {}
${requirePermissions("SADD")}
for n = 1, topics do
  receivers[n] = redis.call('HLEN', KEYS[3 * n - 1]) + redis.call('ZCOUNT', KEYS[3 * n], t[1] * 1000, '+inf')
  -- Redis undoes nothing, so a user without the right to the channel must fail before an event is stored.
  redis.call('PUBLISH', KEYS[3 * n - 2], '')
end
local relayed, ids, isCopy, newIds = KEYS[#KEYS - 1], {}, {}, {}
for i = topics + 6, #ARGV, 6 do
  if ARGV[i] ~= '' then ids[#ids + 1] = ARGV[i] end
end
-- Use pcall for the deduplication ids, so that a user without the rights for them can still publish.
for n, time in ipairs(ids[1] and redis.pcall('ZMSCORE', relayed, unpack(ids)) or {}) do
  if time then isCopy[ids[n]] = true end
end
for i = topics + 1, #ARGV, 6 do
  local events, key, id = KEYS[3 * ARGV[i] - 2], ARGV[i + 4], ARGV[i + 5]
  if not isCopy[id] then
    if key == '' then
      redis.call('XADD', events, '*', 'id', ARGV[i + 1], 'header', ARGV[i + 2], 'body', ARGV[i + 3])
    else
      redis.call('XADD', events, '*', 'id', ARGV[i + 1], 'header', ARGV[i + 2], 'body', ARGV[i + 3], 'key', string.sub(key, 2))
    end
    if id ~= '' then isCopy[id], newIds[#newIds + 1], newIds[#newIds + 2] = true, t[1], id end
  end
end
-- Record the ids only now, because XADD may fail.
if newIds[1] then redis.pcall('ZADD', relayed, unpack(newIds)) end
redis.call('SADD', KEYS[#KEYS], unpack(ARGV, 1, topics))
return receivers`,
  },

  /**
   * Deletes a batch of deduplication ids. KEYS: relayed. ARGV: their minimum age in seconds. Returns 1 if more are left.
   */
  muonForgetRelayed: {
    numberOfKeys: 1,
    lua: `
local old = redis.pcall('ZCOUNT', KEYS[1], '-inf', redis.call('TIME')[1] - ARGV[1])
if type(old) ~= 'number' or old == 0 then return 0 end
return redis.pcall('ZREMRANGEBYRANK', KEYS[1], 0, math.min(old, 10000) - 1) == 10000 and 1 or 0`,
  },

  /**
   * Lists dead letters. KEYS: dead. ARGV: the position after which to begin. Returns the total number of dead letters,
   * and the next page of them.
   */
  muonLetters: {
    numberOfKeys: 1,
    lua: `${PAGE_LUA}
return { redis.call('XLEN', KEYS[1]), page(KEYS[1], ARGV[1], 64) }`,
  },

  /**
   * Delivers a dead letter again to its group.
   *
   * KEYS: events, queues, alone, dead. ARGV: the position of the dead letter.
   *
   * Returns -1 if the dead letter does not exist, -2 if its group no longer exists, and otherwise the number of
   * remaining dead letters.
   */
  muonRedrive: {
    numberOfKeys: 4,
    lua: `${RUN_EVEN_IF_FULL_LUA}
local letter = redis.call('XRANGE', KEYS[4], ARGV[1], ARGV[1])[1]
if not letter then return -1 end
-- The five fields of the letter come first. Another program's entry may have fields of the same names.
local group, event = letter[2][4], { unpack(letter[2], 11) }
if redis.call('HEXISTS', KEYS[2], group) == 0 and not redis.call('ZSCORE', KEYS[3], group) then return -2 end
${requirePermissions("XDEL", "PUBLISH", "XLEN")}
redis.call('XADD', KEYS[1], '*', 'to', group, unpack(event))
redis.call('XDEL', KEYS[4], ARGV[1])
redis.call('PUBLISH', KEYS[1], '')
return redis.call('XLEN', KEYS[4])`,
  },

  /**
   * Stops counting a subscription without a queue as a receiver. KEYS: events, alone. ARGV: group. Returns the position
   * of the last event that the subscription still gets.
   */
  muonRetire: {
    numberOfKeys: 2,
    lua: `
local last = redis.call('XREVRANGE', KEYS[1], '+', '-', 'COUNT', 1)[1]
redis.call('ZREM', KEYS[2], ARGV[1])
return last and last[1] or '0-0'`,
  },

  /**
   * Reads events. KEYS: events, deleted. ARGV: topic, the position after which to begin, maximum number of events.
   * Returns the position of the last deleted event, or "" if none was deleted, and then the events.
   */
  muonRead: {
    numberOfKeys: 2,
    lua: `${PAGE_LUA}
return {
  redis.call('HGET', KEYS[2], ARGV[1]) or '',
  page(KEYS[1], ARGV[2], tonumber(ARGV[3]))
}`,
  },
};
