/**
 * Events for later in Redis.
 *
 * @module
 */

import { type ScheduledMessage, type ScheduledQuery, soonestOf } from "../../../runtime/broker/scheduled.ts";
import type { ScheduleStore } from "../../../runtime/broker/scheduler.ts";
import { storedHeader } from "../../../runtime/broker/stored_header.ts";
import { plainBytes, text } from "../../../runtime/util/bytes.ts";
import { argumentOf, type RedisScript } from "../client/redis.ts";
import { BRIEF, type Keyspace } from "./keys.ts";
import { EVEN_IF_FULL } from "./queue_scripts.ts";
import { type Command, needs } from "./rights.ts";

/** How often to look for events that other processes have added, in ms. */
const LOOK = 1_000;

/** How long a topic that has refused an event is left out, in ms. */
const REFUSED = 5_000;

/** The commands of the function `index` below. */
const INDEX: readonly Command[] = ["ZRANGE", "ZADD", "ZREM", "DEL"];

/** KEYS of all scripts but `muonLaterNext`: later, later-times, later-events, events, topics. ARGV begins with the topic. */
const SHARED = `
local LATER, TIMES, STORED, EVENTS, TOPICS = unpack(KEYS)
local call, topic = redis.call, ARGV[1]

local function remove(id)
  local packed = call('HGET', STORED, '=' .. id)
  if not packed then return nil end
  local event = cmsgpack.unpack(packed)
  call('ZREM', TIMES, event[1] .. id)
  call('HDEL', STORED, '=' .. id)
  return event
end

-- Notes when the topic's next event is due.
local function index()
  local first = call('ZRANGE', TIMES, 0, 0, 'WITHSCORES')[2]
  if first then return call('ZADD', LATER, first, topic) end
  call('ZREM', LATER, topic)
  call('DEL', STORED)
end
`;

/** The scripts by name. */
export const LATER_SCRIPTS: Readonly<Record<string, RedisScript>> = {
  /**
   * ARGV: topic, id, time, header, body, "=key" or "", and a delay that replaces the time or "". Events with the same time
   * keep their order by a number.
   */
  muonLaterAdd: {
    numberOfKeys: 5,
    lua: `${SHARED}
${needs(...INDEX, "HGET", "HDEL", "HSET", "TIME")}
local number = string.format('%016.0f', call('HINCRBY', STORED, 'count', 1))
remove(ARGV[2])
call('HSET', STORED, '=' .. ARGV[2], cmsgpack.pack({ number, ARGV[4], ARGV[5], ARGV[6] }))
local at = ARGV[3]
if ARGV[7] ~= '' then
  local t = call('TIME')
  at = t[1] * 1000 + math.ceil(t[2] / 1000) + ARGV[7]
end
call('ZADD', TIMES, at, number .. ARGV[2])
return index()`,
  },

  /** ARGV: topic, id. Returns 1 if the event was there. */
  muonLaterCancel: {
    numberOfKeys: 5,
    lua: `${SHARED}${EVEN_IF_FULL}
${needs(...INDEX, "HDEL")}
local found = remove(ARGV[2])
index()
return found and 1 or 0`,
  },

  /** ARGV: topic, how many, "=id" or "", the bytes at which to stop. Returns id, time, header, body, and "=key" or "" of each event. */
  muonLaterFind: {
    numberOfKeys: 5,
    lua: `${SHARED}
local found, room = {}, tonumber(ARGV[4])
local function add(id)
  local packed = call('HGET', STORED, '=' .. id)
  if not packed then return end
  local number, header, body, key = unpack(cmsgpack.unpack(packed))
  found[#found + 1] = { id, call('ZSCORE', TIMES, number .. id), header, body, key }
  room = room - #body
end
if ARGV[3] ~= '' then
  add(string.sub(ARGV[3], 2))
else
  for _, one in ipairs(call('ZRANGE', TIMES, 0, ARGV[2] - 1)) do
    add(string.sub(one, 17))
    if room <= 0 then break end
  end
end
return found`,
  },

  /** Makes an event due. ARGV: topic, id. Returns 1 if the event was there. */
  muonLaterNow: {
    numberOfKeys: 5,
    lua: `${SHARED}${EVEN_IF_FULL}
local packed, t = call('HGET', STORED, '=' .. ARGV[2]), call('TIME')
if not packed then return 0 end
${needs(...INDEX)}
call('ZADD', TIMES, t[1] * 1000 + math.floor(t[2] / 1000), cmsgpack.unpack(packed)[1] .. ARGV[2])
index()
return 1`,
  },

  /** Publishes some events of a topic that are due. ARGV: topic. Returns the error if its stream or channel refuses them. */
  muonLaterRelease: {
    numberOfKeys: 5,
    lua: `${SHARED}${EVEN_IF_FULL}
${needs(...INDEX, "HDEL", "SADD")}
local t, bytes = call('TIME'), 0
local function refused(reply)
  call('ZADD', LATER, t[1] * 1000 + ${REFUSED}, topic)
  return reply.err
end
-- No listener reads before the script has ended.
local announced = redis.pcall('PUBLISH', EVENTS, '')
if type(announced) == 'table' then return refused(announced) end
for _, one in ipairs(call('ZRANGEBYSCORE', TIMES, '-inf', t[1] * 1000 + math.floor(t[2] / 1000), 'LIMIT', 0, 256)) do
  local id = string.sub(one, 17)
  local packed = call('HGET', STORED, '=' .. id)
  if packed then
    local _, header, body, key = unpack(cmsgpack.unpack(packed))
    local fields = { 'id', id, 'header', header, 'body', body }
    if key ~= '' then fields[7], fields[8] = 'key', string.sub(key, 2) end
    -- Redis undoes nothing if a command fails, so the event is deleted last.
    local added = redis.pcall('XADD', EVENTS, '*', unpack(fields))
    if type(added) == 'table' then return refused(added) end
    call('HDEL', STORED, '=' .. id)
    bytes = bytes + #body
  end
  call('ZREM', TIMES, one)
  if bytes > 4194304 then break end
end
index()
call('SADD', TOPICS, topic)`,
  },

  /** KEYS: later. Returns the topic whose event is next, and the ms until then; or nothing. */
  muonLaterNext: {
    numberOfKeys: 1,
    lua: `
local first, t = redis.call('ZRANGE', KEYS[1], 0, 0, 'WITHSCORES'), redis.call('TIME')
if not first[1] then return {} end
return { first[1], first[2] - (t[1] * 1000 + math.floor(t[2] / 1000)) }`,
  },
};

/** Keeps events in a hash for each topic, and adds them to its stream when they are due by the server's clock. */
export function redisSchedule(space: Keyspace): ScheduleStore {
  const about = (topic: string): string[] => [
    space.key("later"),
    ...["later-times", "later-events", "events"].map((kind) => space.key(kind, topic)),
    space.key("topics"),
    topic,
  ];

  /** Returns the first events of each topic that match. */
  async function* candidates(query: ScheduledQuery): AsyncGenerator<ScheduledMessage, void> {
    const topics = query.topic === undefined
      ? await space.link.run((client) => client.zrange(space.key("later"), 0, "-1"))
      : [query.topic];
    const wanted = query.id === undefined ? "" : `=${query.id}`;
    for (const topic of topics) {
      const rows = await space.call("muonLaterFind", [
        ...about(topic),
        query.limit,
        wanted,
        Math.min(query.bytes ?? Infinity, Number.MAX_SAFE_INTEGER),
      ]) as Uint8Array[][];
      for (const [id, at, header, body, key] of rows) {
        const message = {
          id: text(id!),
          header: storedHeader(text(header!)),
          body: plainBytes(body!),
          ...key!.length > 0 && { key: text(key!).slice(1) },
        };
        yield { topic, at: Number(text(at!)), message };
      }
    }
  }

  return {
    async add(topic, { id, header, body, key }, { at, delay, signal }) {
      const event = [JSON.stringify(header), argumentOf(body), key === undefined ? "" : `=${key}`];
      await space.call("muonLaterAdd", [...about(topic), id, at, ...event, delay ?? ""], {
        signal,
        sends: body.length,
      });
    },

    cancel: async (topic, id) => await space.call("muonLaterCancel", [...about(topic), id]) === 1,

    findScheduled: (query) => soonestOf(candidates(query), query),

    deliverNow: async (topic, id) => await space.call("muonLaterNow", [...about(topic), id]) === 1,

    async release(signal, refused) {
      const how = { ...BRIEF, signal };
      const [topic, ms = Infinity] = await space.call("muonLaterNext", [space.key("later")], how) as [
        Uint8Array?,
        number?,
      ];
      if (ms > 0) return Math.min(LOOK, ms);
      const refusal = await space.call("muonLaterRelease", about(text(topic!)), how);
      if (refusal !== null) refused(text(topic!), new Error(text(refusal as Uint8Array)));
      return 0;
    },

    list: () =>
      space.link.run(async (client) => {
        const found = await client.zrange(space.key("later"), 0, "-1");
        return await Promise.all(
          found.toSorted().map(async (topic) => ({
            topic,
            count: await client.zcard(space.key("later-times", topic)),
            next: Number((await client.zrange(space.key("later-times", topic), 0, "0", "WITHSCORES"))[1]) ||
              undefined,
          })),
        );
      }),
  };
}
