/**
 * The scripts of the `redis` broker that work on a queue. `scripts.ts` says which keys they use.
 *
 * @module
 */

import { PAGE_BYTES } from "../../../runtime/broker/rules.ts";
import { UNBLOCKED_OFFSET } from "../../../runtime/broker/create_broker.ts";
import { RUN_NOW_DUE } from "../../../runtime/broker/queue_control.ts";
import type { RedisScript } from "../client/redis.ts";
import { type CheckableCommand, requirePermissions } from "./rights.ts";

/** The number of keys of a queue. `Keyspace.groupKeys` returns them in the order that the scripts expect. */
export const QUEUE_KEY_COUNT = 7;

/**
 * Lua that lets a script run even if the server's memory is full, which every step that leads to freeing memory
 * requires. Redis refuses a command that needs memory only if the script has not written yet, and this write needs no
 * memory and changes nothing.
 */
export const RUN_EVEN_IF_FULL_LUA = `
redis.pcall('PERSIST', KEYS[1])`;

/** Lua that defines `sizeOf`, which returns the total size of the values of a stream entry, in bytes. */
export const SIZE_OF_LUA = `
local function sizeOf(fields)
  local bytes = 0
  for i = 2, #fields, 2 do bytes = bytes + #fields[i] end
  return bytes
end`;

/** The commands that the Lua function `finish` below uses. */
export const FINISH_COMMANDS: readonly CheckableCommand[] = [
  "XACK",
  "SREM",
  "ZRANGEBYLEX",
  "HDEL",
  "ZREM",
  "HSET",
  "ZADD",
  "TIME",
];
/**
 * The additional commands whose permissions `muonTake` must check if events are due. Most calls find no due events, and
 * skip these checks to save time.
 */
const TAKE_DUE_COMMANDS: readonly CheckableCommand[] = [
  ...FINISH_COMMANDS,
  "SISMEMBER",
  "HGETALL",
  "XREADGROUP",
  "ZSCORE",
];

/**
 * The Lua code that the queue scripts begin with. In each consumer group, a pseudo-consumer named `waiting` holds the
 * events that wait for their next delivery.
 */
export const LUA_PRELUDE: string = `${RUN_EVEN_IF_FULL_LUA}
local EVENTS, MEMBERS, DUE, BUSY, BLOCKED, INTERRUPTED, NOTES = unpack(KEYS)
local call = redis.call

local function now()
  local t = call('TIME')
  return t[1] * 1000 + math.floor(t[2] / 1000)
end

local function parts(id)
  local ms, n = string.match(id, '(%d+)-(%d+)')
  return tonumber(ms), tonumber(n)
end

local function isAfter(a, b)
  local am, an = parts(a)
  local bm, bn = parts(b)
  return am > bm or (am == bm and an > bn)
end

-- Deliveries of an event that this member holds, or nil.
local function held(group, id, member)
  local found = call('XPENDING', EVENTS, group, id, id, 1, member)[1]
  return found and found[4]
end

-- Keeps an event for a later delivery.
local function keep(group, id, deliveries)
  call('XCLAIM', EVENTS, group, 'waiting', 0, id, 'RETRYCOUNT', deliveries, 'JUSTID')
end

-- Members order by position within a key.
local function blockedPrefix(key)
  return #key .. ':' .. key .. ':'
end

local function blockedMember(key, id)
  return blockedPrefix(key) .. string.format('%016.0f-%016.0f', parts(id))
end

-- Acknowledges an event, and makes the next one with the same key due.
local function finish(group, id, key)
  call('XACK', EVENTS, group, id)
  call('SREM', INTERRUPTED, id)
  call('HDEL', NOTES, id)
  if not key then return 0 end
  local prefix = blockedPrefix(key)
  local found = call('ZRANGEBYLEX', BLOCKED, '[' .. prefix, '(' .. prefix .. '~', 'LIMIT', 0, 1)[1]
  if not found then
    call('HDEL', BUSY, key)
    return 0
  end
  local ms, n = string.match(string.sub(found, #prefix + 1), '^0*(%d+)-0*(%d+)$')
  local nextId = ms .. '-' .. n
  call('ZREM', BLOCKED, found)
  call('HSET', BUSY, key, nextId)
  call('ZADD', DUE, now() - ${UNBLOCKED_OFFSET}, nextId)
  return 1
end

-- Acknowledges an event that somebody deleted from the stream, so that its key does not block others for ever.
local function forget(group, id)
  local busy, key = call('HGETALL', BUSY), nil
  for i = 1, #busy, 2 do if busy[i + 1] == id then key = busy[i] end end
  finish(group, id, key)
end

-- Value of a field of an event.
local function field(fields, name)
  for i = 1, #fields, 2 do if fields[i] == name then return fields[i + 1] end end
end

-- Whether an event is for a group: not one that another group gets again, nor one after the last that it wants.
local function isFor(group, id, fields, last)
  local to = fields[1] == 'to' and fields[2]
  return (not to or to == group) and (last == '' or not isAfter(id, last))
end

-- Notes that a queue, or a subscription that is still counted, is in use.
local function seen(list, group, at, ttl, named)
  if named == '1' then call('HSET', list, group, at) else call('ZADD', list, 'XX', at + ttl, group) end
end

-- Frees what a member holds for the others.
local function free(group, member, at)
  for _, one in ipairs(call('XPENDING', EVENTS, group, '-', '+', 1000, member)) do
    keep(group, one[1], one[4])
    call('ZADD', DUE, at, one[1])
    call('SADD', INTERRUPTED, one[1])
  end
end
`;

/** The Lua scripts for queues, by name. */
export const QUEUE_SCRIPTS: Readonly<Record<string, RedisScript>> = {
  /**
   * Adds a consumer, and creates its group if that is new.
   *
   * KEYS: the queue's keys, queues or alone, topics.
   *
   * ARGV: topic, group, consumer, the position at which a new group starts, ms until the consumer expires, "1" for a
   * named queue.
   *
   * Returns the server's time.
   */
  muonJoin: {
    numberOfKeys: QUEUE_KEY_COUNT + 2,
    lua: `${LUA_PRELUDE}
local topic, group, member, start, ttl, named = unpack(ARGV)
${requirePermissions("TIME", "HSET", "ZADD", "SADD")}
local made = redis.pcall('XGROUP', 'CREATE', EVENTS, group, start, 'MKSTREAM')
if type(made) == 'table' and made.err and not string.find(made.err, 'BUSYGROUP') then return made end
local at = now()
if named == '1' then call('HSET', KEYS[8], group, at) else call('ZADD', KEYS[8], at + ttl, group) end
call('ZADD', MEMBERS, at + ttl, member)
call('SADD', KEYS[9], topic)
return at`,
  },

  /**
   * Reserves events for a consumer. From a paused queue, it takes only the events that an operator runs now.
   *
   * KEYS: the queue's keys, queues or alone, dead, postponed.
   *
   * ARGV: group, consumer, number of events, maximum number of events if there are other consumers, ms until other
   * consumers take over, ms until an idle consumer expires, the last position to deliver or "", "1" for a named queue,
   * "1" if a new event rather than a retry gets the odd slot of the batch, maximum number of retries.
   *
   * Returns one flat list, because nested lists cost both sides much more. It begins with: the number of other
   * consumers, ms until the next event is due or -1, the number of dead letters, 1 if the script has stopped at its
   * limit for one call, and the number of retries. Then, for each event: position, attempt, id, header, body or 0, and
   * key or 0. The attempt is negative if the previous delivery was interrupted and this delivery is not counted yet.
   */
  muonTake: {
    numberOfKeys: QUEUE_KEY_COUNT + 3,
    lua: `${LUA_PRELUDE}${SIZE_OF_LUA}
local group, member, count, share, lease, ttl, last, named, prefersNew, retries = unpack(ARGV)
local POSTPONED = KEYS[10]
local at, paused = now(), call('HGET', NOTES, 'paused')
${requirePermissions("XACK", "HSETNX", "ZADD", "XCLAIM", "XPENDING", "ZRANGE", "HSET")}
for _, dead in ipairs(call('ZRANGEBYSCORE', MEMBERS, '-inf', at, 'LIMIT', 0, 10)) do
  if dead ~= member then
    ${requirePermissions("SADD", "XGROUP DELCONSUMER", "ZCARD", "XLEN", ...TAKE_DUE_COMMANDS)}
    free(group, dead, at)
    if #call('XPENDING', EVENTS, group, '-', '+', 1, dead) == 0 then
      call('ZREM', MEMBERS, dead)
      call('XGROUP', 'DELCONSUMER', EVENTS, group, dead)
    end
  end
end
local others = call('ZCARD', MEMBERS) - 1
count, retries = tonumber(count), tonumber(retries)
if others > 0 then count = math.min(count, tonumber(share)) end

local taken = { others, -1, call('XLEN', KEYS[9]), 0, 0 }
local function take(id, attempt, fields)
  local n = #taken
  taken[n + 1], taken[n + 2], taken[n + 3] = id, attempt, field(fields, 'id') or id
  taken[n + 4], taken[n + 5], taken[n + 6] = field(fields, 'header') or '{}', field(fields, 'body') or 0, field(fields, 'key') or 0
  count = count - 1
end
local room = ${PAGE_BYTES}
local function claim(id, deliveries)
  call('ZREM', DUE, id)
  local open = call('SISMEMBER', INTERRUPTED, id)
  local found = deliveries and call('XCLAIM', EVENTS, group, member, 0, id, 'RETRYCOUNT', deliveries + 1 - open)[1]
  if not found then return forget(group, id) end
  take(id, (1 - 2 * open) * (deliveries + 1), found[2])
  room = room - sizeOf(found[2])
end
-- Reserves the events of a sorted set whose due time is within a range, and returns their number.
local function takeDue(set, from, to, most)
  if most <= 0 then return 0 end
  local before = count
  for _, id in ipairs(call('ZRANGEBYSCORE', set, from, to, 'LIMIT', 0, most)) do
    if room <= 0 then break end
    local deliveries = held(group, id, 'waiting')
    if from == 0 then call('ZREM', POSTPONED, id) end
    -- POSTPONED is only an index. Its member is stale if the event has been taken, purged or postponed again.
    if set == DUE or deliveries == 0 and (tonumber(call('ZSCORE', DUE, id)) or math.huge) <= at then
      claim(id, deliveries)
    end
    taken[4] = 1
  end
  return before - count
end
-- The order is the one that RetryShare describes.
local hasMoreDue = false
local hasDue = call('ZRANGEBYSCORE', DUE, '-inf', paused and ${RUN_NOW_DUE} or at, 'LIMIT', 0, 1)[1]
if hasDue then
  ${requirePermissions(...TAKE_DUE_COMMANDS)}
  if not paused then
    local turn = math.floor((count + 1 - prefersNew) / 2)
    taken[5] = takeDue(DUE, 0, at, math.min(retries, turn))
    hasMoreDue, retries = taken[5] == math.min(retries, turn), retries - taken[5]
    if hasMoreDue then taken[5] = taken[5] + takeDue(POSTPONED, 0, at, turn - taken[5]) end
  end
  takeDue(DUE, '-inf', paused and ${RUN_NOW_DUE} or -1, count)
end
local scanned, largest = 0, 1
while not paused and count > 0 and scanned < 1024 and room > 0 do
  -- XREADGROUP cannot stop at a number of bytes, so the first events show how many more fit.
  local fitting = scanned == 0 and 2 or math.ceil(room / largest)
  local read = call('XREADGROUP', 'GROUP', group, member, 'COUNT', math.min(count, fitting), 'STREAMS', EVENTS, '>')
  if not read then break end
  for _, event in ipairs(read[1][2]) do
    local id, fields = event[1], event[2]
    scanned = scanned + 1
    local size = sizeOf(fields)
    room = room - size
    largest = math.max(largest, size)
    local key = field(fields, 'key')
    if not isFor(group, id, fields, last) then
      call('XACK', EVENTS, group, id)
    elseif key and call('HSETNX', BUSY, key, id) == 0 then
      call('ZADD', BLOCKED, 0, blockedMember(key, id))
      keep(group, id, 0)
    else
      take(id, 1, fields)
    end
  end
end
if hasMoreDue then
  takeDue(POSTPONED, 0, at, count)
  taken[5] = taken[5] + takeDue(DUE, 0, at, math.min(count, retries))
end
if scanned >= 1024 or room <= 0 then taken[4] = 1 end
local holds = #taken > 5 or call('XPENDING', EVENTS, group, '-', '+', 1, member)[1]
call('ZADD', MEMBERS, at + (holds and lease or ttl), member)
if #taken == 5 and not paused then
  -- The next retry, or the time at which a member that has died loses its events.
  local due = tonumber(call('ZRANGE', DUE, 0, 0, 'WITHSCORES')[2])
  local first = call('ZRANGE', MEMBERS, 0, 1, 'WITHSCORES')
  local other = tonumber(first[first[1] == member and 4 or 2])
  if retries == 0 and due and due >= 0 then
    local postponed = tonumber(call('ZRANGE', POSTPONED, 0, 0, 'WITHSCORES')[2])
    due = postponed and math.max(due, postponed)
  end
  if due or other then taken[2] = math.max(0, math.min(due or other, other or due) - at) end
end
seen(KEYS[8], group, at, ttl, named)
return taken`,
  },

  /**
   * Redelivers the events that a consumer has reserved without knowing it, because the response was lost.
   *
   * KEYS: the queue's keys. ARGV: group, consumer, and then the positions that the consumer knows it holds.
   */
  muonRecover: {
    numberOfKeys: QUEUE_KEY_COUNT,
    lua: `${LUA_PRELUDE}
${requirePermissions("TIME", "ZADD")}
local known = {}
for i = 3, #ARGV do known[ARGV[i]] = true end
for _, one in ipairs(call('XPENDING', EVENTS, ARGV[1], '-', '+', 2000, ARGV[2])) do
  if not known[one[1]] then
    local deliveries = one[4] - 1 + call('SISMEMBER', INTERRUPTED, one[1])
    keep(ARGV[1], one[1], deliveries)
    call('ZADD', DUE, now() - (deliveries == 0 and ${UNBLOCKED_OFFSET} or 0), one[1])
  end
end
return 1`,
  },

  /**
   * Renews a consumer's lease, after which other consumers take over its events.
   *
   * KEYS: the queue's keys, queues or alone.
   *
   * ARGV: group, consumer, the lease in ms, ms until an idle consumer expires, "1" for a named queue.
   */
  muonRenew: {
    numberOfKeys: QUEUE_KEY_COUNT + 1,
    lua: `${LUA_PRELUDE}
local group, member, lease, ttl, named = unpack(ARGV)
${requirePermissions("ZADD")}
local at = now()
seen(KEYS[8], group, at, ttl, named)
return call('ZADD', MEMBERS, at + lease, member)`,
  },

  /**
   * Counts the new delivery of an event whose previous delivery was interrupted.
   *
   * KEYS: the queue's keys. ARGV: group, consumer, position, attempt.
   */
  muonBegin: {
    numberOfKeys: QUEUE_KEY_COUNT,
    lua: `${LUA_PRELUDE}
local group, member, id, attempt = unpack(ARGV)
if not held(group, id, member) then return 0 end
${requirePermissions("SREM")}
call('XCLAIM', EVENTS, group, member, 0, id, 'RETRYCOUNT', attempt, 'JUSTID')
return call('SREM', INTERRUPTED, id)`,
  },

  /**
   * Acknowledges an event that has a key or has failed before, no matter which consumer holds it by now.
   *
   * KEYS: the queue's keys. ARGV: group, position, and the key if there is one. Returns 1 if the next event with that key
   * has become due.
   */
  muonDone: {
    numberOfKeys: QUEUE_KEY_COUNT,
    lua: `${LUA_PRELUDE}
local group, id, key = unpack(ARGV)
if key and call('HGET', BUSY, key) ~= id then return 0 end
${requirePermissions(...FINISH_COMMANDS)}
call('ZREM', DUE, id)
return finish(group, id, key)`,
  },

  /**
   * Schedules another delivery of an event.
   *
   * KEYS: the queue's keys, postponed. ARGV: group, consumer, position, delay in ms, "1" if the last delivery counts as
   * an attempt, why it has failed or "".
   */
  muonRetry: {
    numberOfKeys: QUEUE_KEY_COUNT + 1,
    lua: `${LUA_PRELUDE}
local group, member, id, delay, counts, reason = unpack(ARGV)
local deliveries = held(group, id, member)
if not deliveries then return 0 end
${requirePermissions("TIME", "ZADD", "HSET", "PUBLISH")}
local due, attempts = now() + delay, counts == '1' and deliveries or deliveries - 1
keep(group, id, attempts)
call('ZADD', DUE, due, id)
if attempts == 0 then call('ZADD', KEYS[8], due, id) end
if reason ~= '' then call('HSET', NOTES, id, reason) end
call('PUBLISH', EVENTS, '')
return 1`,
  },

  /**
   * Turns an event into a dead letter.
   *
   * KEYS: the queue's keys, dead. ARGV: group, consumer, position, topic, queue or "", attempts, reason. Returns the
   * number of dead letters.
   */
  muonBury: {
    numberOfKeys: QUEUE_KEY_COUNT + 1,
    lua: `${LUA_PRELUDE}
local group, member, id, topic, queue, attempts, reason = unpack(ARGV)
${requirePermissions(...FINISH_COMMANDS, "PUBLISH", "XLEN")}
if held(group, id, member) then
  local event = call('XRANGE', EVENTS, id, id)[1]
  local key
  if event then
    key = field(event[2], 'key')
    local letter = { 'topic', topic, 'group', group, 'queue', queue, 'attempts', attempts, 'reason', reason }
    for i = 1, #event[2], 2 do
      if event[2][i] ~= 'to' then
        letter[#letter + 1] = event[2][i]
        letter[#letter + 1] = event[2][i + 1]
      end
    end
    if not field(event[2], 'id') then
      letter[#letter + 1] = 'id'
      letter[#letter + 1] = id
    end
    call('XADD', KEYS[8], '*', unpack(letter))
  end
  if finish(group, id, key) == 1 then call('PUBLISH', EVENTS, '') end
end
return call('XLEN', KEYS[8])`,
  },

  /**
   * Removes a consumer.
   *
   * KEYS: the queue's keys, alone, postponed. ARGV: group, consumer, "1" for a named queue, the last position to deliver or "".
   *
   * For a subscription without a queue, returns how many events it had not handled. Of the undelivered events, only the
   * next 1,000 are counted.
   */
  muonLeave: {
    numberOfKeys: QUEUE_KEY_COUNT + 2,
    lua: `${LUA_PRELUDE}
local group, member, named, last = unpack(ARGV)
if named == '1' then
  ${requirePermissions("ZADD", "SADD", "ZREM", "XGROUP DELCONSUMER", "PUBLISH")}
  free(group, member, now())
  call('ZREM', MEMBERS, member)
  call('XGROUP', 'DELCONSUMER', EVENTS, group, member)
  call('PUBLISH', EVENTS, '')
  return 0
end
${requirePermissions("XGROUP DESTROY", "UNLINK", "ZREM")}
local left = call('XPENDING', EVENTS, group)[1]
local read = call('XREADGROUP', 'GROUP', group, member, 'COUNT', 1000, 'STREAMS', EVENTS, '>')
for _, event in ipairs(read and read[1][2] or {}) do
  if isFor(group, event[1], event[2], last) then left = left + 1 end
end
call('XGROUP', 'DESTROY', EVENTS, group)
call('UNLINK', MEMBERS, DUE, BUSY, BLOCKED, INTERRUPTED, NOTES, KEYS[9])
call('ZREM', KEYS[8], group)
return left`,
  },

  /**
   * Returns the state of a queue, or nothing if its group does not exist.
   *
   * KEYS: the queue's keys. ARGV: group.
   *
   * The state is: the number of consumers, the number of delivered but unacknowledged events, the number of undelivered
   * events or -1 if unknown, the position of the last delivered event, the time since which the oldest event has been due
   * or -1, and 1 if the queue is paused.
   */
  muonState: {
    numberOfKeys: QUEUE_KEY_COUNT,
    lua: `${LUA_PRELUDE}
if call('EXISTS', EVENTS) == 0 then return false end
for _, group in ipairs(call('XINFO', 'GROUPS', EVENTS)) do
  if field(group, 'name') == ARGV[1] then
    local pending, delivered = field(group, 'pending'), field(group, 'last-delivered-id')
    local after = call('XRANGE', EVENTS, '(' .. delivered, '+', 'COUNT', 1)[1]
    local lag = after and (field(group, 'lag') or -1) or 0
    local at = now()
    local oldest = tonumber(call('ZRANGEBYSCORE', DUE, 0, at, 'WITHSCORES', 'LIMIT', 0, 1)[2]) or math.huge
    -- An event has been due since its publication if it is unread, no longer waits for its key, or is in its first attempt.
    local function count(id) if id then oldest = math.min(oldest, (parts(id))) end end
    count(after and after[1])
    count(call('ZRANGEBYSCORE', DUE, '-inf', -1, 'LIMIT', 0, 1)[1])
    for _, member in ipairs(call('ZRANGE', MEMBERS, 0, -1)) do
      for _, one in ipairs(call('XPENDING', EVENTS, ARGV[1], '-', '+', 100, member)) do count(one[4] == 1 and one[1]) end
    end
    local paused = call('HGET', NOTES, 'paused') and 1 or 0
    return { call('ZCOUNT', MEMBERS, at, '+inf'), pending, lag, delivered, oldest < math.huge and oldest or -1, paused }
  end
end
return false`,
  },

  /** Deletes a queue that is no longer used. KEYS: the queue's keys, queues, alone, postponed. ARGV: group. */
  muonDrop: {
    numberOfKeys: QUEUE_KEY_COUNT + 3,
    lua: `${LUA_PRELUDE}
${requirePermissions("UNLINK", "HDEL", "ZREM")}
if call('EXISTS', EVENTS) == 1 then call('XGROUP', 'DESTROY', EVENTS, ARGV[1]) end
call('UNLINK', MEMBERS, DUE, BUSY, BLOCKED, INTERRUPTED, NOTES, KEYS[10])
call('HDEL', KEYS[8], ARGV[1])
return call('ZREM', KEYS[9], ARGV[1])`,
  },

  /**
   * Deletes the old events of a topic that all queues have handled.
   *
   * KEYS: events, queues, alone, deleted.
   *
   * ARGV: topic, ms to retain events, ms to retain subscriptions without a queue, "1" to delete handled events of any
   * age.
   *
   * Returns the list of the subscriptions without a queue that have expired, and the number of deleted events.
   */
  muonSweep: {
    numberOfKeys: 4,
    lua: `${LUA_PRELUDE}
local topic, retention, aloneTtl, early = unpack(ARGV)
local QUEUES, ALONE, DELETED = KEYS[2], KEYS[3], KEYS[4]
local at = now()
local unused = { call('ZRANGEBYSCORE', ALONE, '-inf', at - aloneTtl), 0 }
local queues = call('HGETALL', QUEUES)
if call('EXISTS', EVENTS) == 0 then return unused end
local first = string.format('%.0f-0', early == '1' and #queues > 0 and at or math.max(0, at - retention))
for _, group in ipairs(call('XINFO', 'GROUPS', EVENTS)) do
  local oldest = field(group, 'last-delivered-id')
  if field(group, 'pending') > 0 then oldest = call('XPENDING', EVENTS, field(group, 'name'))[2] end
  if isAfter(first, oldest) then first = oldest end
end
local gone = first ~= '0-0' and call('XREVRANGE', EVENTS, '(' .. first, '-', 'COUNT', 1)[1]
if gone then
  ${requirePermissions("XTRIM")}
  call('HSET', DELETED, topic, gone[1])
  unused[2] = call('XTRIM', EVENTS, 'MINID', first)
end
return unused`,
  },
};
