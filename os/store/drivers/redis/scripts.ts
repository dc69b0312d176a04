/**
 * The keys and the Lua scripts of the store `redis`.
 *
 * @module
 */

import type { RedisScript } from "../../../../runtime/engine/redis.ts";

/** Where one store is. All its keys have the same hash tag, so that a cluster keeps them on one node. */
export interface Layout {
  /** Before the name of each entry. An entry is a hash of its value `v` and its revision `r`. */
  readonly entry: string;
  /** Channel on which each change is announced. It is also announced on this name followed by its bucket. */
  readonly channel: string;
  /**
   * The keys besides the entries. `head`: a hash with the `first` and the last `revision`, and the last one whose change is
   * `forgotten`. `index`: the names of the entries, for lists. `changes`: the names by their last revision. `expires`: the
   * names by the time when they expire, in ms.
   */
  readonly keys: readonly [head: string, index: string, changes: string, expires: string];
  /** The scripts by name. */
  readonly scripts: Readonly<Record<"muonKvCommit" | "muonKvExpire", RedisScript>>;
}

/** How long changes are kept for watches that have not seen them yet, in µs. */
const REMEMBERED = 600_000_000;

/**
 * Functions of both scripts. Redis undoes nothing if a script fails. So a script only reads and plans, and `run` writes
 * after it has checked the rights. If its memory is full, Redis refuses a script only if its first write needs memory.
 */
const SHARED = `
local head, index, changes, expires = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local tag = string.sub(head, 1, -#"!head" - 1)
local channel = tag .. "!changed:"
local time = redis.call("TIME")
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local last = redis.call("HGET", head, "revision")
local revision = string.format("%.0f", math.max(tonumber(last or "0") + 1, time[1] * 1000000 + time[2]))
local plan, channels, expired, has_changed = {}, {}, {}, false
local function entry(name) return tag .. ":" .. name end
local function channel_of(name) return channel .. (string.match(name, "^([^/]+)/") or "") end
local function will(...) plan[#plan + 1] = { ... } end
local function changed(name)
  has_changed = true
  will("ZADD", changes, revision, name)
end
local function expire(except)
  for _, name in ipairs(redis.call("ZRANGEBYSCORE", expires, "-inf", now, "LIMIT", 0, 1000)) do
    if not except[name] then
      expired[#expired + 1] = name
      will("ZREM", expires, name)
      will("ZREM", index, name)
      changed(name)
    end
  end
end
local function run()
  if has_changed then
    channels[channel] = true
    will("HSET", head, "revision", revision)
    if not last then will("HSETNX", head, "first", revision) end
  end
  local may = redis.acl_check_cmd or function() return true end
  for name in pairs(channels) do
    if not may("PUBLISH", name, "") then return "NOPERM This user may not PUBLISH on " .. name end
  end
  for _, command in ipairs(plan) do
    if not may(unpack(command)) then return "NOPERM This user may not run " .. command[1] .. " on keys of " .. tag end
  end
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

/** ARGV: for each step `set`, `keep`, `del` or `if`, the name, the revision that it must have, its ttl and its value. */
const COMMIT = `${SHARED}
local touched = {}
for i = 1, #ARGV, 5 do
  local action, name, wanted, ttl = ARGV[i], ARGV[i + 1], ARGV[i + 2], ARGV[i + 3]
  local key = entry(name)
  local found = redis.call("HGET", key, "r")
  if wanted ~= "" and (found or "0") ~= wanted then return "" end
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
local old = revision - ${REMEMBERED}
local forgotten = redis.call("ZREVRANGEBYSCORE", changes, old, "-inf", "WITHSCORES", "LIMIT", 0, 1)[2]
if forgotten and has_changed then
  will("HSET", head, "forgotten", forgotten)
  will("ZREMRANGEBYSCORE", changes, "-inf", old)
end
expire(touched)
local refusal = run()
return refusal and redis.error_reply(refusal) or revision`;

/** Notes that entries have expired, if this user may. Returns the time until the next one expires, in ms, or -1. */
const EXPIRE = `${SHARED}
expire({})
if run() then return -1 end
local next = redis.call("ZRANGE", expires, 0, 0, "WITHSCORES")
return next[2] and math.max(0, next[2] - now) or -1`;

/** Returns the layout of the store with a name, which becomes its hash tag. */
export function layoutOf(name: string): Layout {
  const tag = `{${name}}`;
  const keys = [`${tag}!head`, `${tag}!index`, `${tag}!changes`, `${tag}!expires`] as const;
  const scripts = {
    muonKvCommit: { lua: COMMIT, numberOfKeys: keys.length },
    muonKvExpire: { lua: EXPIRE, numberOfKeys: keys.length },
  };
  return { entry: `${tag}:`, channel: `${tag}!changed:`, keys, scripts };
}
