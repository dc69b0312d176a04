/**
 * The scripts of the `redis` broker that work on a queue. `scripts.ts` says which keys they use.
 *
 * @module
 */

import { PAGE_BYTES } from "../../../runtime/broker/pages.ts";
import { UNBLOCKED_OFFSET } from "../../../runtime/broker/retry_share.ts";
import type { RedisScript } from "../client/redis.ts";
import { type Command, needs } from "./rights.ts";

/** Keys of a queue, in the order that the scripts expect. */
const QUEUE_KEYS = 6;

/**
 * Lets a script run although the memory is full, as every step that leads to free memory must. Redis refuses a command
 * that needs memory only if the script has not written yet, and this write needs none and changes nothing.
 */
export const EVEN_IF_FULL = `
redis.pcall('PERSIST', KEYS[1])`;

/** Defines `sizeOf`, which returns the bytes in the values of an entry of a stream. */
export const SIZE_OF = `
local function sizeOf(fields)
  local bytes = 0
  for i = 2, #fields, 2 do bytes = bytes + #fields[i] end
  return bytes
end`;

/** The commands of the function `finish` below. */
const FINISH: readonly Command[] = ["XACK", "SREM", "ZRANGEBYLEX", "HDEL", "ZREM", "HSET", "ZADD", "TIME"];
/** The further commands that `muonTake` must check if events are due. Most calls find none, and save that time. */
const TAKE_DUE: readonly Command[] = [...FINISH, "SISMEMBER", "HGETALL", "XREADGROUP"];

/** What the scripts share. In the keys of a queue, the member `waiting` holds events that wait for their next delivery. */
const SHARED = `${EVEN_IF_FULL}
local EVENTS, MEMBERS, DUE, BUSY, BLOCKED, INTERRUPTED = unpack(KEYS)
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

-- Acknowledges an event, and makes the next one with the same key due.
local function finish(group, id, key)
  call('XACK', EVENTS, group, id)
  call('SREM', INTERRUPTED, id)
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

/** The scripts by name. */
export const QUEUE_SCRIPTS: Readonly<Record<string, RedisScript>> = {
  /**
   * KEYS: those of the queue, queues or alone, topics. ARGV: topic, group, member, where a new group starts, ms until the
   * member expires, "1" for a queue with a name. Returns the time.
   */
  muonJoin: {
    numberOfKeys: QUEUE_KEYS + 2,
    lua: `${SHARED}
local topic, group, member, start, ttl, named = unpack(ARGV)
${needs("TIME", "HSET", "ZADD", "SADD")}
local made = redis.pcall('XGROUP', 'CREATE', EVENTS, group, start, 'MKSTREAM')
if type(made) == 'table' and made.err and not string.find(made.err, 'BUSYGROUP') then return made end
local at = now()
if named == '1' then call('HSET', KEYS[7], group, at) else call('ZADD', KEYS[7], at + ttl, group) end
call('ZADD', MEMBERS, at + ttl, member)
call('SADD', KEYS[8], topic)
return at`,
  },

  /**
   * Reserves events. KEYS: those of the queue, queues or alone, dead. ARGV: group, member, how many, how many at most if
   * there are other members, ms until others take over, ms until an idle member expires, the last position to deliver or
   * "", "1" for a queue with a name, "1" if a new event gets the odd slot. Returns: number of other members, ms until the next
   * event is due or -1, number of dead letters, 1 if it has stopped at the limit of one step, number of retries, then position, attempt, id, header, body or 0, and key or 0
   * of each event, in one list, as nested ones cost both sides much more. The attempt is negative if the last delivery was interrupted, and this one is not counted yet.
   */
  muonTake: {
    numberOfKeys: QUEUE_KEYS + 2,
    lua: `${SHARED}${SIZE_OF}
local group, member, count, share, lease, ttl, last, named, prefersNew = unpack(ARGV)
local at = now()
${needs("XACK", "HSETNX", "ZADD", "XCLAIM", "XPENDING", "ZRANGE", "HSET")}
for _, dead in ipairs(call('ZRANGEBYSCORE', MEMBERS, '-inf', at, 'LIMIT', 0, 10)) do
  if dead ~= member then
    ${needs("SADD", "XGROUP DELCONSUMER", "ZCARD", "XLEN", ...TAKE_DUE)}
    free(group, dead, at)
    if #call('XPENDING', EVENTS, group, '-', '+', 1, dead) == 0 then
      call('ZREM', MEMBERS, dead)
      call('XGROUP', 'DELCONSUMER', EVENTS, group, dead)
    end
  end
end
local others = call('ZCARD', MEMBERS) - 1
count = tonumber(count)
if others > 0 then count = math.min(count, tonumber(share)) end

local taken = { others, -1, call('XLEN', KEYS[8]), 0, 0 }
local function take(id, attempt, fields)
  local n = #taken
  taken[n + 1], taken[n + 2], taken[n + 3] = id, attempt, field(fields, 'id') or id
  taken[n + 4], taken[n + 5], taken[n + 6] = field(fields, 'header') or '{}', field(fields, 'body') or 0, field(fields, 'key') or 0
  count = count - 1
end
local room = ${PAGE_BYTES}
-- Reserves events whose due time is within a range, and returns their number.
local function takeDue(from, to, most)
  local before = count
  for _, id in ipairs(call('ZRANGEBYSCORE', DUE, from, to, 'LIMIT', 0, most)) do
    if room <= 0 then break end
    call('ZREM', DUE, id)
    local deliveries = held(group, id, 'waiting')
    local open = call('SISMEMBER', INTERRUPTED, id)
    local found = deliveries and call('XCLAIM', EVENTS, group, member, 0, id, 'RETRYCOUNT', deliveries + 1 - open)[1]
    if found then
      take(id, (1 - 2 * open) * (deliveries + 1), found[2])
      room = room - sizeOf(found[2])
    else
      forget(group, id)
    end
    taken[4] = 1
  end
  return before - count
end
-- Retries get their share first, then new events, and then further retries.
local hasDue = call('ZRANGEBYSCORE', DUE, '-inf', at, 'LIMIT', 0, 1)[1]
if hasDue then
  ${needs(...TAKE_DUE)}
  taken[5] = takeDue(0, at, math.floor((count + 1 - prefersNew) / 2))
  takeDue('-inf', -1, count)
end
local scanned, largest = 0, 1
while count > 0 and scanned < 1024 and room > 0 do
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
      local ms, n = parts(id)
      call('ZADD', BLOCKED, 0, blockedPrefix(key) .. string.format('%016.0f-%016.0f', ms, n))
      keep(group, id, 0)
    else
      take(id, 1, fields)
    end
  end
end
if hasDue then taken[5] = taken[5] + takeDue(0, at, count) end
if scanned >= 1024 or room <= 0 then taken[4] = 1 end
local holds = #taken > 5 or call('XPENDING', EVENTS, group, '-', '+', 1, member)[1]
call('ZADD', MEMBERS, at + (holds and lease or ttl), member)
if #taken == 5 then
  -- The next retry, or the time at which a member that has died loses its events.
  local due = tonumber(call('ZRANGE', DUE, 0, 0, 'WITHSCORES')[2])
  local first = call('ZRANGE', MEMBERS, 0, 1, 'WITHSCORES')
  local other = tonumber(first[first[1] == member and 4 or 2])
  if due or other then taken[2] = math.max(0, math.min(due or other, other or due) - at) end
end
seen(KEYS[7], group, at, ttl, named)
return taken`,
  },

  /**
   * Delivers again what a member has reserved without knowing, because the response was lost. KEYS: those of the queue.
   * ARGV: group, member, then the positions that it knows.
   */
  muonRecover: {
    numberOfKeys: QUEUE_KEYS,
    lua: `${SHARED}
${needs("TIME", "ZADD")}
local known = {}
for i = 3, #ARGV do known[ARGV[i]] = true end
for _, one in ipairs(call('XPENDING', EVENTS, ARGV[1], '-', '+', 2000, ARGV[2])) do
  if not known[one[1]] then
    keep(ARGV[1], one[1], one[4] - 1 + call('SISMEMBER', INTERRUPTED, one[1]))
    call('ZADD', DUE, now(), one[1])
  end
end
return 1`,
  },

  /**
   * Extends the time until others take over. KEYS: those of the queue, queues or alone. ARGV: group, member, ms until then,
   * ms until an idle member expires, "1" for a queue with a name.
   */
  muonRenew: {
    numberOfKeys: QUEUE_KEYS + 1,
    lua: `${SHARED}
local group, member, lease, ttl, named = unpack(ARGV)
${needs("ZADD")}
local at = now()
seen(KEYS[7], group, at, ttl, named)
return call('ZADD', MEMBERS, at + lease, member)`,
  },

  /** Counts the delivery of an event that was interrupted. KEYS: those of the queue. ARGV: group, member, position, attempt. */
  muonBegin: {
    numberOfKeys: QUEUE_KEYS,
    lua: `${SHARED}
local group, member, id, attempt = unpack(ARGV)
if not held(group, id, member) then return 0 end
${needs("SREM")}
call('XCLAIM', EVENTS, group, member, 0, id, 'RETRYCOUNT', attempt, 'JUSTID')
return call('SREM', INTERRUPTED, id)`,
  },

  /**
   * Reports that an event with a key was handled, whichever member has it now. KEYS: those of the queue. ARGV: group,
   * position, key. Returns 1 if another event is due now.
   */
  muonDone: {
    numberOfKeys: QUEUE_KEYS,
    lua: `${SHARED}
local group, id, key = unpack(ARGV)
if call('HGET', BUSY, key) ~= id then return 0 end
${needs(...FINISH)}
call('ZREM', DUE, id)
return finish(group, id, key)`,
  },

  /**
   * Delivers an event again. KEYS: those of the queue. ARGV: group, member, position, delay in ms, "1" if the last
   * delivery counts.
   */
  muonRetry: {
    numberOfKeys: QUEUE_KEYS,
    lua: `${SHARED}
local group, member, id, delay, counts = unpack(ARGV)
local deliveries = held(group, id, member)
if not deliveries then return 0 end
${needs("TIME", "ZADD", "PUBLISH")}
keep(group, id, counts == '1' and deliveries or deliveries - 1)
call('ZADD', DUE, now() + delay, id)
call('PUBLISH', EVENTS, '')
return 1`,
  },

  /**
   * Turns an event into a dead letter. KEYS: those of the queue, dead. ARGV: group, member, position, topic, queue or "",
   * attempts, reason. Returns the number of dead letters.
   */
  muonBury: {
    numberOfKeys: QUEUE_KEYS + 1,
    lua: `${SHARED}
local group, member, id, topic, queue, attempts, reason = unpack(ARGV)
${needs(...FINISH, "PUBLISH", "XLEN")}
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
    call('XADD', KEYS[7], '*', unpack(letter))
  end
  if finish(group, id, key) == 1 then call('PUBLISH', EVENTS, '') end
end
return call('XLEN', KEYS[7])`,
  },

  /**
   * Removes a member. KEYS: those of the queue, alone. ARGV: group, member, "1" for a queue with a name, the last position
   * to deliver or "". Returns how many events a subscription without a queue had not handled, of the next 1,000.
   */
  muonLeave: {
    numberOfKeys: QUEUE_KEYS + 1,
    lua: `${SHARED}
local group, member, named, last = unpack(ARGV)
if named == '1' then
  ${needs("ZADD", "SADD", "ZREM", "XGROUP DELCONSUMER", "PUBLISH")}
  free(group, member, now())
  call('ZREM', MEMBERS, member)
  call('XGROUP', 'DELCONSUMER', EVENTS, group, member)
  call('PUBLISH', EVENTS, '')
  return 0
end
${needs("XGROUP DESTROY", "UNLINK", "ZREM")}
local left = call('XPENDING', EVENTS, group)[1]
local read = call('XREADGROUP', 'GROUP', group, member, 'COUNT', 1000, 'STREAMS', EVENTS, '>')
for _, event in ipairs(read and read[1][2] or {}) do
  if isFor(group, event[1], event[2], last) then left = left + 1 end
end
call('XGROUP', 'DESTROY', EVENTS, group)
call('UNLINK', MEMBERS, DUE, BUSY, BLOCKED, INTERRUPTED)
call('ZREM', KEYS[7], group)
return left`,
  },

  /**
   * KEYS: those of the queue. ARGV: group. Returns the number of its members, of events that it has begun, of others or -1,
   * the position of the last that it has begun, and of the oldest that waits or "". Nothing if there is no such group.
   */
  muonState: {
    numberOfKeys: QUEUE_KEYS,
    lua: `${SHARED}
if call('EXISTS', EVENTS) == 0 then return false end
for _, group in ipairs(call('XINFO', 'GROUPS', EVENTS)) do
  if field(group, 'name') == ARGV[1] then
    local pending, delivered = field(group, 'pending'), field(group, 'last-delivered-id')
    local after = call('XRANGE', EVENTS, '(' .. delivered, '+', 'COUNT', 1)[1]
    local oldest = pending > 0 and call('XPENDING', EVENTS, ARGV[1])[2] or after and after[1] or ''
    local lag = after and (field(group, 'lag') or -1) or 0
    return { call('ZCOUNT', MEMBERS, now(), '+inf'), pending, lag, delivered, oldest }
  end
end
return false`,
  },

  /** Deletes a queue that nobody uses any more. KEYS: those of the queue, queues, alone. ARGV: group. */
  muonDrop: {
    numberOfKeys: QUEUE_KEYS + 2,
    lua: `${SHARED}
${needs("UNLINK", "HDEL", "ZREM")}
if call('EXISTS', EVENTS) == 1 then call('XGROUP', 'DESTROY', EVENTS, ARGV[1]) end
call('UNLINK', MEMBERS, DUE, BUSY, BLOCKED, INTERRUPTED)
call('HDEL', KEYS[7], ARGV[1])
return call('ZREM', KEYS[8], ARGV[1])`,
  },

  /**
   * Deletes old events that all queues have handled. KEYS: events, queues, alone, deleted. ARGV: topic, ms to keep events,
   * ms to keep queues without members, the same for subscriptions without a queue, "1" to delete handled events of any
   * age. Returns the queues with a name, and the others, that nobody has used for that long, and how many events it deleted.
   */
  muonSweep: {
    numberOfKeys: 4,
    lua: `${SHARED}
local topic, retention, queueTtl, aloneTtl, early = unpack(ARGV)
local QUEUES, ALONE, DELETED = KEYS[2], KEYS[3], KEYS[4]
local at = now()
local unused = { {}, call('ZRANGEBYSCORE', ALONE, '-inf', at - aloneTtl), 0 }
local queues = call('HGETALL', QUEUES)
for i = 1, #queues, 2 do
  if tonumber(queues[i + 1]) < at - queueTtl then table.insert(unused[1], queues[i]) end
end
if call('EXISTS', EVENTS) == 0 then return unused end
local first = string.format('%.0f-0', early == '1' and #queues > 0 and at or math.max(0, at - retention))
for _, group in ipairs(call('XINFO', 'GROUPS', EVENTS)) do
  local oldest = field(group, 'last-delivered-id')
  if field(group, 'pending') > 0 then oldest = call('XPENDING', EVENTS, field(group, 'name'))[2] end
  if isAfter(first, oldest) then first = oldest end
end
local gone = first ~= '0-0' and call('XREVRANGE', EVENTS, '(' .. first, '-', 'COUNT', 1)[1]
if gone then
  ${needs("XTRIM")}
  call('HSET', DELETED, topic, gone[1])
  unused[3] = call('XTRIM', EVENTS, 'MINID', first)
end
return unused`,
  },
};
