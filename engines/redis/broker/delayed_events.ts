/**
 * Delayed events in the `redis` broker.
 *
 * @module
 */

import { type ScheduledMessage, type ScheduledQuery, soonestOf } from "../../../runtime/broker/rules.ts";
import { parseStoredHeader, type ScheduleStore } from "../../../runtime/broker/create_broker.ts";
import { plainBytes, text } from "../../../runtime/base/util/bytes.ts";
import { commandArgumentOf, type RedisScript } from "../client/redis.ts";
import { type Keyspace, SHORT_RETRY_OPTIONS } from "./keys.ts";
import { RUN_EVEN_IF_FULL_LUA } from "./queue_scripts.ts";
import { type CheckableCommand, requirePermissions } from "./rights.ts";

/** How often to poll for delayed events that other processes have added, in ms. */
const POLL_INTERVAL = 1_000;

/** How long a topic is skipped after it has refused a due event, in ms. */
const REFUSED_TOPIC_DELAY = 5_000;

/** The commands that the Lua function `index` below uses. */
const INDEX_COMMANDS: readonly CheckableCommand[] = ["ZRANGE", "ZADD", "ZREM", "DEL"];

/**
 * The Lua code that all scripts except `muonLaterNext` begin with. Their KEYS are: later, later-times, later-events,
 * events, topics. Their ARGV begins with the topic.
 */
const LUA_PRELUDE = `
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

/** The Lua scripts for delayed events, by name. */
export const DELAYED_EVENT_SCRIPTS: Readonly<Record<string, RedisScript>> = {
  /**
   * Stores a delayed event. Events with the same time keep their order, through a sequence number.
   *
   * ARGV: topic, id, time, header, body, "=key" or "", and either a delay that overrides the time or "".
   */
  muonLaterAdd: {
    numberOfKeys: 5,
    lua: `${LUA_PRELUDE}
${requirePermissions(...INDEX_COMMANDS, "HGET", "HDEL", "HSET", "TIME")}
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

  /** Cancels a delayed event. ARGV: topic, id, and a text that its header must contain. Returns 1 if it did. */
  muonLaterCancel: {
    numberOfKeys: 5,
    lua: `${LUA_PRELUDE}${RUN_EVEN_IF_FULL_LUA}
${requirePermissions(...INDEX_COMMANDS, "HDEL")}
local packed = call('HGET', STORED, '=' .. ARGV[2])
if packed and not string.find(cmsgpack.unpack(packed)[2], ARGV[3], 1, true) then return 0 end
local found = remove(ARGV[2])
index()
return found and 1 or 0`,
  },

  /**
   * Lists the delayed events of a topic.
   *
   * ARGV: topic, maximum number of events, "=id" or "", and the total size in bytes at which to stop.
   *
   * Returns for each event: id, time, header, body, and "=key" or "".
   */
  muonLaterFind: {
    numberOfKeys: 5,
    lua: `${LUA_PRELUDE}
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

  /** Makes a delayed event due now. ARGV: topic, id. Returns 1 if the event existed. */
  muonLaterNow: {
    numberOfKeys: 5,
    lua: `${LUA_PRELUDE}${RUN_EVEN_IF_FULL_LUA}
local packed, t = call('HGET', STORED, '=' .. ARGV[2]), call('TIME')
if not packed then return 0 end
${requirePermissions(...INDEX_COMMANDS)}
call('ZADD', TIMES, t[1] * 1000 + math.floor(t[2] / 1000), cmsgpack.unpack(packed)[1] .. ARGV[2])
index()
return 1`,
  },

  /**
   * Publishes a batch of a topic's due events. ARGV: topic. Returns the error message if the topic's stream or channel
   * refuses them.
   */
  muonLaterRelease: {
    numberOfKeys: 5,
    lua: `${LUA_PRELUDE}${RUN_EVEN_IF_FULL_LUA}
${requirePermissions(...INDEX_COMMANDS, "HDEL", "SADD")}
local t, bytes = call('TIME'), 0
local function refused(reply)
  call('ZADD', LATER, t[1] * 1000 + ${REFUSED_TOPIC_DELAY}, topic)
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

  /**
   * Finds the next delayed event. KEYS: later. Returns its topic and the ms until it is due, or an empty list if there
   * is none.
   */
  muonLaterNext: {
    numberOfKeys: 1,
    lua: `
local first, t = redis.call('ZRANGE', KEYS[1], 0, 0, 'WITHSCORES'), redis.call('TIME')
if not first[1] then return {} end
return { first[1], first[2] - (t[1] * 1000 + math.floor(t[2] / 1000)) }`,
  },
};

/**
 * Returns the store for delayed events. It stores them in a hash for each topic, and adds them to the topic's stream
 * when they are due by the server's clock.
 */
export function redisSchedule(keyspace: Keyspace): ScheduleStore {
  const keysAndTopicOf = (topic: string): string[] => [
    keyspace.key("later"),
    ...["later-times", "later-events", "events"].map((kind) => keyspace.key(kind, topic)),
    keyspace.key("topics"),
    topic,
  ];

  /** Yields the earliest matching events of each topic. */
  async function* earliestMatchingEvents(query: ScheduledQuery): AsyncGenerator<ScheduledMessage, void> {
    const topics = query.topic === undefined
      ? await keyspace.connection.run((client) => client.zrange(keyspace.key("later"), 0, "-1"))
      : [query.topic];
    const idArgument = query.id === undefined ? "" : `=${query.id}`;
    for (const topic of topics) {
      const rows = await keyspace.call("muonLaterFind", [
        ...keysAndTopicOf(topic),
        query.limit,
        idArgument,
        Math.min(query.bytes ?? Infinity, Number.MAX_SAFE_INTEGER),
      ]) as Uint8Array[][];
      for (const [id, at, header, body, key] of rows) {
        const message = {
          id: text(id!),
          header: parseStoredHeader(text(header!)),
          body: plainBytes(body!),
          ...key!.length > 0 && { key: text(key!).slice(1) },
        };
        yield { topic, at: Number(text(at!)), message };
      }
    }
  }

  return {
    async add(topic, { id, header, body, key }, { at, delay, signal }) {
      const event = [JSON.stringify(header), commandArgumentOf(body), key === undefined ? "" : `=${key}`];
      await keyspace.call("muonLaterAdd", [...keysAndTopicOf(topic), id, at, ...event, delay ?? ""], {
        signal,
        sends: body.length,
      });
    },

    cancel: async (topic, id, occurrence = "") =>
      await keyspace.call("muonLaterCancel", [...keysAndTopicOf(topic), id, occurrence]) === 1,

    findScheduled: (query) => soonestOf(earliestMatchingEvents(query), query),

    deliverNow: async (topic, id) =>
      await keyspace.call("muonLaterNow", [...keysAndTopicOf(topic), id]) === 1,

    async release(signal, refused) {
      const runOptions = { ...SHORT_RETRY_OPTIONS, signal };
      const [topic, ms = Infinity] = await keyspace.call(
        "muonLaterNext",
        [keyspace.key("later")],
        runOptions,
      ) as [
        Uint8Array?,
        number?,
      ];
      if (ms > 0) return Math.min(POLL_INTERVAL, ms);
      const refusal = await keyspace.call("muonLaterRelease", keysAndTopicOf(text(topic!)), runOptions);
      if (refusal !== null) refused(text(topic!), new Error(text(refusal as Uint8Array)));
      return 0;
    },

    list: () =>
      keyspace.connection.run(async (client) => {
        const topicsWithDelayedEvents = await client.zrange(keyspace.key("later"), 0, "-1");
        return await Promise.all(
          topicsWithDelayedEvents.toSorted().map(async (topic) => ({
            topic,
            count: await client.zcard(keyspace.key("later-times", topic)),
            next:
              Number((await client.zrange(keyspace.key("later-times", topic), 0, "0", "WITHSCORES"))[1]) ||
              undefined,
          })),
        );
      }),
  };
}
