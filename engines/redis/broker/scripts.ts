/**
 * The scripts of the `redis` broker. Redis runs each of them as one atomic step.
 *
 * Each topic is a stream, and each queue is a consumer group of it. A subscription without a queue has a group of its
 * own. Redis knows which member holds which event, until the member acknowledges it.
 *
 * In a namespace, or on a cluster, a hash tag stands in place of `muon`.
 *
 * | key | type | holds |
 * | --- | --- | --- |
 * | `muon:events:TOPIC` | stream | the events; also the channel that announces changes |
 * | `muon:queues:TOPIC` | hash | queues with a name → when a member was last seen |
 * | `muon:alone:TOPIC` | sorted set | subscriptions without a queue, by the time when they expire |
 * | `muon:members:TOPIC:QUEUE` | sorted set | members, by the time when others take over what they hold |
 * | `muon:due:TOPIC:QUEUE` | sorted set | events to deliver again, by the time when they are due |
 * | `muon:busy:TOPIC:QUEUE` | hash | keys of which an event is not handled yet → its position |
 * | `muon:blocked:TOPIC:QUEUE` | sorted set | events that wait for an earlier one with the same key |
 * | `muon:interrupted:TOPIC:QUEUE` | set | events whose last delivery ended without a result |
 * | `muon:later` | sorted set | topics with events for later, by the time when the first is due |
 * | `muon:later-times:TOPIC` | sorted set | a number and the id of each of these events, by the time when it is due |
 * | `muon:later-events:TOPIC` | hash | `=ID` → the event; `count` → the last number |
 * | `muon:id` | string | a random id of the broker, once an outbox has asked for it |
 * | `muon:retention` | hash | topic → how long its events are kept, 0 for the default; others are not deleted |
 * | `muon:dead` | stream | dead letters, with a copy of the event |
 * | `muon:topics` | set | all topics |
 * | `muon:deleted` | hash | topic → position of the last event that was deleted |
 *
 * @module
 */

import { PAGE_BYTES } from "../../../runtime/broker/pages.ts";
import type { RedisScript } from "../client/redis.ts";
import { LATER_SCRIPTS } from "./later.ts";
import { EVEN_IF_FULL, QUEUE_SCRIPTS, SIZE_OF } from "./queue_scripts.ts";
import { needs } from "./rights.ts";

/** Defines `page`, which returns the next entries of a stream. `XRANGE` alone cannot stop at a number of bytes. */
const PAGE = `${SIZE_OF}
local function page(stream, after, count)
  local found, bytes = {}, 0
  while #found < count and bytes < ${PAGE_BYTES} do
    local entry = redis.call('XRANGE', stream, '(' .. after, '+', 'COUNT', 1)[1]
    if not entry then break end
    found[#found + 1] = entry
    after = entry[1]
    bytes = bytes + sizeOf(entry[2])
  end
  return found
end`;

/** The scripts by name. */
export const SCRIPTS: Readonly<Record<string, RedisScript>> = {
  ...QUEUE_SCRIPTS,
  ...LATER_SCRIPTS,

  /** KEYS: retention. ARGV: topic, ms. The default replaces nothing. */
  muonRetain: {
    numberOfKeys: 1,
    lua: `${EVEN_IF_FULL}
return redis.call(ARGV[2] == '0' and 'HSETNX' or 'HSET', KEYS[1], ARGV[1], ARGV[2])`,
  },

  /** Lets one process go on in a time. KEYS: any. ARGV: ms. Returns nothing to the others. */
  muonTurn: {
    numberOfKeys: 1,
    lua: `
if redis.call('EXISTS', KEYS[1]) == 1 then return false end${EVEN_IF_FULL}
return redis.call('SET', KEYS[1], 1, 'PX', ARGV[1])`,
  },

  /** Counts some events. KEYS: events. ARGV: the position after which to begin. Returns their number and the last. */
  muonCount: {
    numberOfKeys: 1,
    lua: `${PAGE}
local found = page(KEYS[1], ARGV[1], 512)
return { #found, found[1] and found[#found][1] or '' }`,
  },

  /**
   * KEYS: events, queues and alone of each topic, then topics. ARGV: the topics, then for each event the number of its
   * topic from 1, id, header, body, and "=key" or "". Returns the receivers of each topic.
   */
  muonPublish: {
    lua: `
local t = redis.call('TIME')
local topics, receivers = (#KEYS - 1) / 3, {}
${needs("SADD")}
for n = 1, topics do
  receivers[n] = redis.call('HLEN', KEYS[3 * n - 1]) + redis.call('ZCOUNT', KEYS[3 * n], t[1] * 1000, '+inf')
  -- Redis undoes nothing, so a user without the right to the channel must fail before an event is stored.
  redis.call('PUBLISH', KEYS[3 * n - 2], '')
end
for i = topics + 1, #ARGV, 5 do
  local events, key = KEYS[3 * ARGV[i] - 2], ARGV[i + 4]
  if key == '' then
    redis.call('XADD', events, '*', 'id', ARGV[i + 1], 'header', ARGV[i + 2], 'body', ARGV[i + 3])
  else
    redis.call('XADD', events, '*', 'id', ARGV[i + 1], 'header', ARGV[i + 2], 'body', ARGV[i + 3], 'key', string.sub(key, 2))
  end
end
redis.call('SADD', KEYS[#KEYS], unpack(ARGV, 1, topics))
return receivers`,
  },

  /** KEYS: dead. ARGV: the position after which to begin. Returns the number of all dead letters, then the next letters. */
  muonLetters: {
    numberOfKeys: 1,
    lua: `${PAGE}
return { redis.call('XLEN', KEYS[1]), page(KEYS[1], ARGV[1], 64) }`,
  },

  /**
   * Delivers a dead letter again to its group. KEYS: events, queues, alone, dead. ARGV: position of the letter. Returns -1
   * if it is not there, -2 if its group has ended, else the number of letters that are left.
   */
  muonRedrive: {
    numberOfKeys: 4,
    lua: `${EVEN_IF_FULL}
local letter = redis.call('XRANGE', KEYS[4], ARGV[1], ARGV[1])[1]
if not letter then return -1 end
-- The five fields of the letter come first. Another program's entry may have fields of the same names.
local group, event = letter[2][4], { unpack(letter[2], 11) }
if redis.call('HEXISTS', KEYS[2], group) == 0 and not redis.call('ZSCORE', KEYS[3], group) then return -2 end
${needs("XDEL", "PUBLISH", "XLEN")}
redis.call('XADD', KEYS[1], '*', 'to', group, unpack(event))
redis.call('XDEL', KEYS[4], ARGV[1])
redis.call('PUBLISH', KEYS[1], '')
return redis.call('XLEN', KEYS[4])`,
  },

  /**
   * Stops counting a subscription without a queue. KEYS: events, alone. ARGV: group. Returns the position of the last
   * event that it still gets.
   */
  muonRetire: {
    numberOfKeys: 2,
    lua: `
local last = redis.call('XREVRANGE', KEYS[1], '+', '-', 'COUNT', 1)[1]
redis.call('ZREM', KEYS[2], ARGV[1])
return last and last[1] or '0-0'`,
  },

  /**
   * Reads events. KEYS: events, deleted. ARGV: topic, the position after which to begin, how many. Returns the position of
   * the last event that was deleted or "", then the events.
   */
  muonRead: {
    numberOfKeys: 2,
    lua: `${PAGE}
return {
  redis.call('HGET', KEYS[2], ARGV[1]) or '',
  page(KEYS[1], ARGV[2], tonumber(ARGV[3]))
}`,
  },
};
