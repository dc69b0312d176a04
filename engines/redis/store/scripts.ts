/**
 * The keys and the Lua scripts of the `redis` store.
 *
 * @module
 */

import type { Redis } from "ioredis";
import type { RedisScript } from "../client/redis.ts";

/** The keys and scripts of one store. All its keys have the same hash tag, so that a cluster keeps them on one node. */
export interface KeyLayout {
  /** The key prefix of the entries. Each entry is a hash with its value in `v` and its revision in `r`. */
  readonly entry: string;
  /**
   * The channel on which each change is announced. A change is also announced on a channel with this name followed by
   * the change's bucket.
   */
  readonly channel: string;
  /**
   * The store's keys other than the entries. `head` is a hash with the `first` revision, the latest `revision`, and the
   * latest revision whose change is `forgotten`. `index` has the names of all entries, for lists. `changes` has the
   * names, sorted by their last revision. `expires` has the names, sorted by their expiry time in ms.
   */
  readonly keys: readonly [head: string, index: string, changes: string, expires: string];
  /** The scripts by name. */
  readonly scripts: Readonly<Record<"muonKvCommit" | "muonKvExpire", RedisScript>>;
}

/** A Redis client on which the store's scripts are defined. */
export type ClientWithScripts = Redis & {
  muonKvCommit<Result>(...args: readonly (string | Uint8Array)[]): Promise<Result>;
  muonKvExpire(...keys: readonly string[]): Promise<number>;
};

/** The first argument of the commit script if the other arguments are plain writes, rather than the steps of one commit. */
export const PLAIN_WRITES_MARKER = "plain";

/** How long changes are retained for watches that have not seen them yet, in µs. */
const CHANGE_RETENTION_MICROS = 600_000_000;
/** The maximum number of expired entries that one script call removes. */
const MAX_SWEPT_ENTRIES = 1_000;

/** The Lua code that both scripts begin with. */
const LUA_PRELUDE = `
local head, index, changes, expires = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local tag = string.sub(head, 1, -#"!head" - 1)
local channel = tag .. "!changed:"
local time = redis.call("TIME")
local last = redis.call("HGET", head, "revision")
local next_revision = math.max(tonumber(last or "0") + 1, time[1] * 1000000 + time[2])
local function entry(name) return tag .. ":" .. name end
local function channel_of(name) return channel .. (string.match(name, "^([^/]+)/") or "") end
-- "%.0f" is slow, and one "%d" would overflow on a server with 32 bits.
local function digits(revision) return string.format("%d%09d", revision / 1e9, revision % 1e9) end
local may = redis.acl_check_cmd or function() return true end
local function refusal_of(command, key, ...)
  if may(command, key, ...) then return nil end
  if command == "PUBLISH" then return "NOPERM This user may not PUBLISH on " .. key end
  return "NOPERM This user may not run " .. command .. " on keys of " .. tag
end
`;

/**
 * The part of the commit script that performs plain writes.
 *
 * ARGV: {@link PLAIN_WRITES_MARKER}, and then the name and the value of each write.
 *
 * Returns the revision of the first write, and each further write has the next revision. After that come the index and
 * the error of each write that has failed, and so changed nothing.
 */
const PLAIN_WRITES_LUA = `
-- Tries a command. Its right needs no check before, as its write has not changed anything yet.
local function failure_of(command, key, ...)
  local reply = redis.pcall(command, key, ...)
  if type(reply) == "table" then return refusal_of(command, key, ...) or reply.err end
end
local refusal = refusal_of("HSET", head, "", "") or refusal_of("ZADD", changes, "0", "")
  or refusal_of("ZREM", expires, "") or failure_of("PUBLISH", channel, "")
if refusal then return redis.error_reply(refusal) end

local reply, names, revised, announced, count = { next_revision }, {}, {}, { [channel] = true }, 0
for i = 2, #ARGV, 2 do
  local name, number = ARGV[i], i / 2 - 1
  local key, own_channel, revision = entry(name), channel_of(name), digits(next_revision + number)
  local failure = not announced[own_channel] and failure_of("PUBLISH", own_channel, "")
  announced[own_channel] = not failure
  -- An entry that exists and does not expire is in the index. A user who may not ask takes the longer way.
  local is_permanent = redis.pcall("PTTL", key) == -1
  if not is_permanent then
    failure = failure or refusal_of("PERSIST", key) or refusal_of("ZADD", index, "0", name)
  end
  failure = failure or failure_of("HSET", key, "v", ARGV[i + 1], "r", revision)
  if failure then
    reply[#reply + 1] = { number, { err = failure } }
  else
    if not is_permanent then
      redis.call("PERSIST", key)
      redis.call("ZADD", index, "0", name)
    end
    count = count + 1
    names[count] = name
    revised[2 * count - 1] = revision
    revised[2 * count] = name
  end
end
if count > 0 then
  -- Permanent entries too: if an operator has run PERSIST, a sweep would delete the new value.
  redis.call("ZREM", expires, unpack(names))
  redis.call("ZADD", changes, unpack(revised))
  redis.call("HSET", head, "revision", revised[2 * count - 1])
  if not last then redis.call("HSET", head, "first", revised[1]) end
end
return reply`;

/**
 * Lua functions for commits and sweeps. Redis rolls nothing back if a script fails. So a script first only reads and
 * plans its writes, and `run` performs them after it has checked the permissions. When its memory is full, Redis
 * refuses a script only if the script's first write needs memory.
 */
const WRITE_PLANNING_LUA = `
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local revision = digits(next_revision)
local plan, channels, expired, has_changed = {}, {}, {}, false
local function will(...) plan[#plan + 1] = { ... } end
local function changed(name)
  has_changed = true
  will("ZADD", changes, revision, name)
end
-- Returns whether more entries may have expired.
local function expire(except)
  local due = redis.call("ZRANGEBYSCORE", expires, "-inf", now, "LIMIT", 0, ${MAX_SWEPT_ENTRIES})
  for _, name in ipairs(due) do
    if not except[name] then
      expired[#expired + 1] = name
      will("ZREM", expires, name)
      will("ZREM", index, name)
      changed(name)
    end
  end
  return #due == ${MAX_SWEPT_ENTRIES}
end
local function run()
  if has_changed then
    channels[channel] = true
    will("HSET", head, "revision", revision)
    if not last then will("HSETNX", head, "first", revision) end
  end
  local refusal
  for name in pairs(channels) do refusal = refusal or refusal_of("PUBLISH", name, "") end
  for _, command in ipairs(plan) do refusal = refusal or refusal_of(unpack(command)) end
  if refusal then return refusal end
  -- First, as Redis 6 cannot check rights. No listener reads before the script has ended.
  for name in pairs(channels) do redis.call("PUBLISH", name, "") end
  for _, command in ipairs(plan) do redis.call(unpack(command)) end
  -- These may be of buckets that this user may not touch. Redis deletes them by itself, and watches poll.
  for _, name in ipairs(expired) do
    redis.pcall("DEL", entry(name))
    redis.pcall("PUBLISH", channel_of(name), "")
  end
end
`;

/**
 * The part of the commit script that performs the steps of one commit.
 *
 * ARGV, for each step: `set`, `keep`, `del` or `if`, the entry's name, the revision that it must have, its TTL, and its
 * value.
 *
 * Returns the revision, and 1 if expired entries may be left to sweep. Returns an empty list if a condition does not
 * hold.
 */
const COMMIT_STEPS_LUA = `
local touched = {}
for i = 1, #ARGV, 5 do
  local action, name, wanted, ttl = ARGV[i], ARGV[i + 1], ARGV[i + 2], ARGV[i + 3]
  local key = entry(name)
  local found = redis.call("HGET", key, "r")
  if wanted ~= "" and (found or "0") ~= wanted then return {} end
  local writes, deletes = action == "set" or action == "keep", action == "del" and (found or touched[name])
  if writes then will("HSET", key, "v", ARGV[i + 4], "r", revision) end
  if deletes then
    will("DEL", key)
    will("ZREM", index, name)
    will("ZREM", expires, name)
  elseif action == "keep" and found then
    -- Its expiry stays.
  elseif ttl ~= "" and (writes or found) then
    will("PEXPIRE", key, ttl)
    will("ZADD", expires, now + ttl, name)
  elseif writes then
    will("PERSIST", key)
    will("ZREM", expires, name)
  end
  if writes then will("ZADD", index, 0, name) end
  if writes or deletes then
    changed(name)
    channels[channel_of(name)] = true
  end
  touched[name] = touched[name] or writes or found
end
local old = revision - ${CHANGE_RETENTION_MICROS}
local forgotten = redis.call("ZREVRANGEBYSCORE", changes, old, "-inf", "WITHSCORES", "LIMIT", 0, 1)[2]
if forgotten and has_changed then
  will("HSET", head, "forgotten", forgotten)
  will("ZREMRANGEBYSCORE", changes, "-inf", old)
end
local has_more = expire(touched)
local refusal = run()
return refusal and redis.error_reply(refusal) or { next_revision, has_more and 1 or 0 }`;

/**
 * The commit script. Both kinds of write share one script to keep their order: if Redis had lost only one of two
 * scripts, a write would be sent again after a later write had run.
 */
const COMMIT_SCRIPT = `${LUA_PRELUDE}
if ARGV[1] == "${PLAIN_WRITES_MARKER}" then${PLAIN_WRITES_LUA}
end${WRITE_PLANNING_LUA}${COMMIT_STEPS_LUA}`;

/**
 * The script that records expired entries as changes, if this user has the permission. Returns the time until the next
 * entry expires, in ms, or -1.
 */
const EXPIRE_SCRIPT = `${LUA_PRELUDE}${WRITE_PLANNING_LUA}
expire({})
if run() then return -1 end
local next = redis.call("ZRANGE", expires, 0, 0, "WITHSCORES")
return next[2] and math.max(0, next[2] - now) or -1`;

/** Returns the layout of the store with this name. The name becomes the hash tag of its keys. */
export function layoutOf(name: string): KeyLayout {
  const hashTag = `{${name}}`;
  const keys = [`${hashTag}!head`, `${hashTag}!index`, `${hashTag}!changes`, `${hashTag}!expires`] as const;
  const scripts = {
    muonKvCommit: { lua: COMMIT_SCRIPT, numberOfKeys: keys.length },
    muonKvExpire: { lua: EXPIRE_SCRIPT, numberOfKeys: keys.length },
  };
  return { entry: `${hashTag}:`, channel: `${hashTag}!changed:`, keys, scripts };
}
