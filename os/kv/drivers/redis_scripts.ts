/**
 * The Lua scripts of the store `redis`.
 *
 * @module
 */

import type { RedisScript } from "../../../runtime/engine/redis.ts";

/** All keys have the same hash tag, so that a cluster keeps them on one node. */
export const TAG = "{muon.kv}";
/** Channel on which each change is announced. It is also announced on this name followed by its bucket. */
export const CHANNEL: string = `${TAG}!changed:`;

/**
 * The keys besides the entries. `head`: a hash with the `first` and the last `revision`, and the last one whose change is `forgotten`.
 * `index`: the names of the entries, for lists. `changes`: the names by their last revision. `expires`: the names by the
 * time when they expire, in ms.
 */
export const KEYS: readonly string[] = ["head", "index", "changes", "expires"].map((key) => `${TAG}!${key}`);

/** How long changes are kept for watches that have not seen them yet, in µs. */
const REMEMBERED = 600_000_000;

/** Functions of both scripts. An entry is a hash of its value `v` and its revision `r`. */
const SHARED = `
local head, index, changes, expires = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local time = redis.call("TIME")
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local function entry(name) return "${TAG}:" .. name end
local function next_revision()
  local last = tonumber(redis.call("HGET", head, "revision") or "0")
  local revision = string.format("%.0f", math.max(last + 1, time[1] * 1000000 + time[2]))
  redis.call("HSET", head, "revision", revision)
  redis.call("HSETNX", head, "first", revision)
  return revision
end
local function changed(name, revision)
  redis.call("ZADD", changes, revision, name)
  redis.call("PUBLISH", "${CHANNEL}", "")
  local bucket = string.match(name, "^([^/]+)/")
  if bucket then redis.call("PUBLISH", "${CHANNEL}" .. bucket, "") end
end
local function expire()
  local due = redis.call("ZRANGEBYSCORE", expires, "-inf", now, "LIMIT", 0, 1000)
  if #due == 0 then return end
  -- Deletes come first: then Redis runs the script even if its memory is full.
  redis.call("ZREM", expires, unpack(due))
  redis.call("ZREM", index, unpack(due))
  local revision = next_revision()
  for _, name in ipairs(due) do
    redis.call("DEL", entry(name))
    changed(name, revision)
  end
end
`;

/** ARGV: for each step `set`, `del` or `if`, the name, the revision that it must have, its ttl and its value. */
const COMMIT = `${SHARED}
for i = 1, #ARGV, 5 do
  local wanted = ARGV[i + 2]
  if wanted ~= "" and (redis.call("HGET", entry(ARGV[i + 1]), "r") or "0") ~= wanted then return "" end
end
local revision = next_revision()
for i = 1, #ARGV, 5 do
  local action, name, ttl = ARGV[i], ARGV[i + 1], ARGV[i + 3]
  local key = entry(name)
  if action == "set" then
    redis.call("HSET", key, "v", ARGV[i + 4], "r", revision)
    redis.call("ZADD", index, 0, name)
    if ttl == "" then
      redis.call("PERSIST", key)
      redis.call("ZREM", expires, name)
    end
    changed(name, revision)
  elseif action == "del" and redis.call("DEL", key) == 1 then
    redis.call("ZREM", index, name)
    redis.call("ZREM", expires, name)
    changed(name, revision)
  end
  if ttl ~= "" and redis.call("PEXPIRE", key, ttl) == 1 then redis.call("ZADD", expires, now + ttl, name) end
end
local old = revision - ${REMEMBERED}
local last = redis.call("ZREVRANGEBYSCORE", changes, old, "-inf", "WITHSCORES", "LIMIT", 0, 1)
if last[2] then
  redis.call("HSET", head, "forgotten", last[2])
  redis.call("ZREMRANGEBYSCORE", changes, "-inf", old)
end
expire()
return revision`;

/** Notes that entries have expired. Returns the time until the next one expires, in ms, or -1. */
const EXPIRE = `${SHARED}
expire()
local next = redis.call("ZRANGE", expires, 0, 0, "WITHSCORES")
return next[2] and math.max(0, next[2] - now) or -1`;

/** The scripts by name. */
export const SCRIPTS: Readonly<Record<"muonKvCommit" | "muonKvExpire", RedisScript>> = {
  muonKvCommit: { lua: COMMIT, numberOfKeys: KEYS.length },
  muonKvExpire: { lua: EXPIRE, numberOfKeys: KEYS.length },
};
