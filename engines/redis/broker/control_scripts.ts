/**
 * The scripts with which an operator steers a queue of the `redis` broker. Each takes the queue's keys and the key of its
 * postponed events, and its group as the first argument.
 *
 * @module
 */

import { UNBLOCKED_OFFSET } from "../../../runtime/broker/create_broker.ts";
import { RUN_NOW_DUE } from "../../../runtime/broker/queue_control.ts";
import { PAGE_BYTES } from "../../../runtime/broker/rules.ts";
import type { RedisScript } from "../client/redis.ts";
import { FINISH_COMMANDS, LUA_PRELUDE, QUEUE_KEY_COUNT, SIZE_OF_LUA } from "./queue_scripts.ts";
import { requirePermissions } from "./rights.ts";

/** Returns a script that begins with the common functions and the variable `group`. */
function queueScript(lua: string): RedisScript {
  return {
    numberOfKeys: QUEUE_KEY_COUNT + 1,
    lua: `${LUA_PRELUDE}${SIZE_OF_LUA}
local group, POSTPONED = ARGV[1], KEYS[#KEYS]
local function lastDelivered()
  for _, one in ipairs(call('XINFO', 'GROUPS', EVENTS)) do
    if field(one, 'name') == group then return field(one, 'last-delivered-id') end
  end
end
-- Removes a delivered event, and returns its size.
local function remove(id)
  local entry = call('XRANGE', EVENTS, id, id)[1]
  local key = entry and field(entry[2], 'key')
  if key and call('HGET', BUSY, key) ~= id then
    call('ZREM', BLOCKED, blockedMember(key, id))
    key = nil
  end
  call('ZREM', DUE, id)
  call('ZREM', POSTPONED, id)
  if entry then finish(group, id, key) else forget(group, id) end
  return entry and sizeOf(entry[2]) or 0
end${lua}`,
  };
}

/** The Lua scripts for operators, by name. */
export const CONTROL_SCRIPTS: Readonly<Record<string, RedisScript>> = {
  /** Pauses or resumes a queue. ARGV: group, "1" to pause. */
  muonPause: queueScript(`
${requirePermissions("PUBLISH")}
if ARGV[2] == '1' then call('HSET', NOTES, 'paused', 1) else call('HDEL', NOTES, 'paused') end
return call('PUBLISH', EVENTS, '')`),

  /**
   * Lists unhandled events.
   *
   * ARGV: group, the position after which to begin, maximum number of entries to read, size of bodies at which to stop.
   *
   * Returns the server's time, the position after which to continue or "", and for each event: position, fields,
   * attempts, the due time for `waitingStateOf`, whether a consumer holds it, and its last error.
   */
  muonWaiting: queueScript(`
local after, count, room = ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])
local events = {}
local function add(entry, attempts, due, reserved)
  events[#events + 1] = { entry[1], entry[2], attempts, due or false, reserved, call('HGET', NOTES, entry[1]) }
  room = room - #(field(entry[2], 'body') or '')
end
local function isFull(id)
  after, count = id, count - 1
  return count == 0 or room <= 0
end
for _, one in ipairs(call('XPENDING', EVENTS, group, '(' .. after, '+', count)) do
  local id, holder = one[1], one[2]
  local entry, reserved = call('XRANGE', EVENTS, id, id)[1], holder ~= 'waiting'
  local due = reserved and (call('ZSCORE', MEMBERS, holder) or -1) or call('ZSCORE', DUE, id)
  if entry then add(entry, one[4], tonumber(due), reserved) end
  if isFull(id) then return { now(), after, events } end
end
local delivered = lastDelivered()
if isAfter(delivered, after) then after = delivered end
repeat
  local entry = call('XRANGE', EVENTS, '(' .. after, '+', 'COUNT', 1)[1]
  if not entry then return { now(), '', events } end
  if isFor(group, entry[1], entry[2], '') then add(entry, 0, -1, false) end
until isFull(entry[1])
return { now(), after, events }`),

  /**
   * Moves a queue past its undelivered events, and takes the events of consumers that have died.
   *
   * ARGV: group, the last position to skip. Returns the queue's positions before and after.
   */
  muonSkip: queueScript(`
${requirePermissions("XCLAIM", "ZADD", "SADD", "XGROUP SETID")}
local at, before, through = now(), lastDelivered(), ARGV[2]
local newest = call('XREVRANGE', EVENTS, '+', '-', 'COUNT', 1)[1]
if newest and isAfter(through, newest[1]) then through = newest[1] end
for _, dead in ipairs(call('ZRANGEBYSCORE', MEMBERS, '-inf', at)) do
  while call('XPENDING', EVENTS, group, '-', '+', 1, dead)[1] do free(group, dead, at) end
end
if newest and isAfter(through, before) then call('XGROUP', 'SETID', EVENTS, group, through) else through = before end
return { before, through }`),

  /**
   * Removes a batch of the delivered events that no consumer holds.
   *
   * ARGV: group, the position after which to begin, the last position to remove, "blocked" or "all".
   *
   * Returns the number of removed events, and the position after which to continue or "".
   */
  muonPurge: queueScript(`
${requirePermissions(...FINISH_COMMANDS, "HGET", "HGETALL", "PUBLISH")}
local removed, after, room = 0, '', ${PAGE_BYTES}
for _, one in ipairs(call('XPENDING', EVENTS, group, '(' .. ARGV[2], ARGV[3], 512, 'waiting')) do
  if room <= 0 then break end
  local id = one[1]
  after = id
  if ARGV[4] == 'all' or not call('ZSCORE', DUE, id) then
    removed, room = removed + 1, room - remove(id)
  end
end
if removed > 0 then call('PUBLISH', EVENTS, '') end
return { removed, after }`),

  /**
   * Runs or deletes one event. Only a delivered event can be changed alone, so the script first delivers a batch of the
   * events up to that one to the consumer `waiting`, where they stay due or blocked.
   *
   * ARGV: group, position, "run" or "delete". Returns a `ChangeResult`, or "" if it must be called again for the next batch.
   */
  muonChange: queueScript(`
${
    requirePermissions(
      ...FINISH_COMMANDS,
      "HGET",
      "HGETALL",
      "HSETNX",
      "PUBLISH",
      "SADD",
      "XCLAIM",
      "XREADGROUP",
    )
  }
${requirePermissions("XPENDING", "XRANGE", "ZSCORE")}
local wanted, at, room = ARGV[2], now(), ${PAGE_BYTES}
local delivered, scanned = lastDelivered(), 0
while isAfter(wanted, delivered) do
  if scanned == 1024 or room <= 0 then return '' end
  local read = call('XREADGROUP', 'GROUP', group, 'waiting', 'COUNT', 1, 'STREAMS', EVENTS, '>')
  if not read then break end
  local id, fields = unpack(read[1][2][1])
  local key = field(fields, 'key')
  keep(group, id, 0)
  if not isFor(group, id, fields, '') then
    call('XACK', EVENTS, group, id)
  elseif key and call('HSETNX', BUSY, key, id) == 0 then
    call('ZADD', BLOCKED, 0, blockedMember(key, id))
  else
    call('ZADD', DUE, parts(id) - ${UNBLOCKED_OFFSET}, id)
  end
  delivered, scanned, room = id, scanned + 1, room - sizeOf(fields)
end

local pending = call('XPENDING', EVENTS, group, wanted, wanted, 1)[1]
if not pending then return 'missing' end
local holder = pending[2]
if holder ~= 'waiting' then
  if (tonumber(call('ZSCORE', MEMBERS, holder)) or 0) > at then return 'running' end
  while held(group, wanted, holder) do free(group, holder, at) end
end
if ARGV[3] == 'delete' then
  remove(wanted)
elseif not call('ZSCORE', DUE, wanted) then
  return 'blocked'
else
  call('ZADD', DUE, ${RUN_NOW_DUE}, wanted)
  call('ZREM', POSTPONED, wanted)
end
call('PUBLISH', EVENTS, '')
return 'done'`),
};
