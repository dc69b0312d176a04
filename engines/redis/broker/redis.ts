/**
 * The `redis` broker. It stores events in streams of a Redis server, with the package `ioredis`.
 *
 * @module
 */

import type { Redis as Client } from "ioredis";
import { BROKER_ABILITIES } from "../../../runtime/broker/abilities.ts";
import type { Broker, DeadLetters, ReadFrom, RetryPolicy } from "../../../runtime/broker/broker.ts";
import { Changes } from "../../../runtime/broker/changes.ts";
import { createBroker } from "../../../runtime/broker/create_broker.ts";
import type { QueueDriver } from "../../../runtime/broker/driver.ts";
import { checkLease, LEASE_FLAG } from "../../../runtime/broker/member.ts";
import { checkRetention, deletedError, RETENTION_FLAG } from "../../../runtime/broker/retention.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { uuid } from "../../../runtime/system/entropy.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import type { DialTlsOptions, Platform, System } from "../../../runtime/system/platform.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import { warnOfNames } from "../../../runtime/util/unknown_options.ts";
import { RedisAddress } from "../client/address.ts";
import { RedisLink } from "../client/redis.ts";
import { queuesOf } from "./backlog.ts";
import { BRIEF, Keyspace } from "./keys.ts";
import { redisSchedule } from "./later.ts";
import { joinRedis, LOOK } from "./member.ts";
import { Notifications } from "./notifications.ts";
import { outgoing } from "./outgoing.ts";
import { SCRIPTS } from "./scripts.ts";
import { checkServer, EvictionPolicy, storedIdOf } from "./server.ts";
import { RedisStore } from "./store.ts";
import { Sweeper } from "./sweeper.ts";

/** Largest second part of a position. */
const MOST = "18446744073709551615";

/** Options of {@link createRedisBroker}. */
export interface RedisBrokerOptions {
  /**
   * The server: `host:port`, or `redis://user:password@host:port/database`; `rediss://` for TLS.
   *
   * @default {"127.0.0.1:6379"}
   */
  readonly address?: string | undefined;
  /** Keeps its topics apart from those of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Certificates for `rediss://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** Clock, random numbers, ids, and the end of the turn. */
  readonly system: Pick<System, "clock" | "random" | "entropy"> & {
    readonly platform: Pick<Platform, "endOfTurn">;
  };
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /**
   * How long the events of its topics can be read, in ms. Events that a queue has not handled are kept. Redis holds them in
   * memory.
   *
   * @default {as stored with the topic, or 1 hour}
   */
  readonly retention?: number | undefined;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** Maximum size of a message, in bytes. @default {no limit} */
  readonly maxMessage?: number;
  /** How long the events of a process that does not respond stay reserved for it, in ms. @default {5000} */
  readonly lease?: number | undefined;
}

/** A broker that stores events in Redis. */
export interface RedisBroker extends Broker {
  /** The dead letters of all processes. */
  readonly deadLetters: DeadLetters;
}

/**
 * Creates a broker that stores events in Redis 6.2 or later, or in Valkey.
 *
 * `publish` resolves when the server has stored the event. A queue receives every event since its first subscription,
 * also those that are published while none of its members runs. Events with the same key are handled one after the
 * other. The connection is opened with the first publication or subscription.
 *
 * @throws {StartError} If the package `ioredis` is not installed.
 *
 * @example
 * ```ts
 * await using broker = await createRedisBroker({ system, address: "redis://10.0.0.2:6379" });
 * await broker.subscribe("order.placed", ({ message }) => mail(message), { queue: "mailer" });
 * await broker.publish("order.placed", { id: "1", header: {}, body: utf8("{}") });
 * ```
 */
export async function createRedisBroker(options: RedisBrokerOptions): Promise<RedisBroker> {
  warnOfNames(options, {
    names: ["address", "namespace", "tls", "system", "log", "retention", "retry", "maxMessage", "lease"],
    of: "createRedisBroker",
    takesMore: true,
  });
  const { address, namespace, tls, system, log = SILENT, retry, maxMessage } = options;
  // A script needs all its keys on one node. Each namespace has a slot of its own, so they spread over the shards.
  const prefix = namespace !== undefined ? `{muon@${namespace}}` : isCluster(address) ? "{muon}" : "muon";
  const warned = new Set<string>();
  const check = (client: Client) => checkServer(client, { prefix, log, warned });
  const settings = {
    address,
    tls,
    ...prefix !== "muon" && { slot: prefix },
    scripts: SCRIPTS,
    rights: `~${prefix}:* &${prefix}:* +@all -@dangerous +info`,
    check,
    clock: system.clock,
  };
  const space = new Keyspace(await RedisLink.load({ ...settings, log }), prefix);
  // The connection for events reports an outage.
  const notifications = new Notifications(
    await RedisLink.load({ ...settings, log: SILENT }),
    space,
    system.clock,
  );
  return createBroker(redisDriver(space, notifications, options), {
    system,
    log,
    retry,
    limits: { maxMessage },
  }) as RedisBroker;
}

function isCluster(address: string | undefined): boolean {
  if (address === undefined) return false;
  const { nodes, masterName } = new RedisAddress(address, undefined);
  return nodes.length > 1 && masterName === undefined;
}

function redisDriver(
  space: Keyspace,
  notifications: Notifications,
  options: RedisBrokerOptions,
): QueueDriver {
  const { address = "127.0.0.1:6379", system, log = SILENT, retention } = options;
  if (retention !== undefined) checkRetention(retention);
  const store = new RedisStore(space, checkLease(options.lease));
  const sweeper = new Sweeper(space, { retention, system, log });
  const eviction = new EvictionPolicy(space.link, system.clock);
  const schedule = redisSchedule(space);
  const topics = new Map<string, ReturnType<typeof outgoing>>();

  /** Waits for a write. The first one to a topic also stores its retention. */
  async function written<T>(topics: readonly string[], write: Promise<T>): Promise<T> {
    const retained = topics.map((topic) => sweeper.retain(topic, "publisher")).filter(Boolean);
    try {
      return await write;
    } catch (error) {
      if (error instanceof MuonError && error.status === "resource_exhausted") sweeper.relieve();
      throw error;
    } finally {
      if (retained.length > 0) await Promise.all(retained);
    }
  }

  /**
   * Returns the position after which to start.
   *
   * @throws {MuonError} `out_of_range`, if events after it were deleted.
   */
  async function start(topic: string, from: Exclude<ReadFrom, "new">): Promise<string> {
    if (from !== "first" && "after" in from && !/^\d{1,16}-\d{1,20}$/.test(from.after)) {
      throw new TypeError(
        `"${from.after}" is not a position of the redis broker: take one from an event that was read`,
      );
    }
    const { deleted = "0-0" } = await store.read(topic, `0-${MOST}`, 1);
    if (from === "first") return deleted;
    if ("after" in from) {
      if (isAfter(deleted, from.after)) throw await gone(topic, `after position ${from.after}`);
      return from.after;
    }
    const time = Math.max(1, Math.ceil(Number(from.time)));
    const after = `${time - 1}-${MOST}`;
    if (isAfter(deleted, after)) throw await gone(topic, `since ${new Date(time).toISOString()}`);
    return after;
  }

  async function gone(topic: string, where: string): Promise<MuonError> {
    const { events: [oldest] } = await store.read(topic, "0-0", 1);
    return deletedError(topic, where, {
      retention: await sweeper.retentionOf(topic),
      oldest: oldest?.position,
    });
  }

  return {
    name: "redis",
    can: BROKER_ABILITIES.redis!,
    namespace: options.namespace,
    address,
    letters: store,
    schedule: {
      ...schedule,
      add: (topic, message, how) => written([topic], schedule.add(topic, message, how)),
    },

    publish(topic, message, { signal }) {
      let send = topics.get(topic);
      if (send === undefined) {
        send = outgoing(async (messages) => {
          const [receivers] = await written(
            [topic],
            store.publish(messages.map((message) => ({ topic, message }))),
          );
          return receivers!;
        }, system.platform);
        topics.set(topic, send);
      }
      return untilAborted(send(message, signal), signal);
    },

    publishAll: (messages, { signal }) =>
      untilAborted(written(messages.map(({ topic }) => topic), store.publish(messages, signal)), signal),

    async join(topic, { queue, from }) {
      const place = { topic, queue, id: uuid(system.entropy) };
      // An existing queue goes on where it is, also if what it once began with is deleted.
      const isNew = from !== "new" && !await store.hasQueue(topic, queue);
      const member = await joinRedis(store, {
        place,
        eviction,
        notifications,
        start: isNew ? await start(topic, from) : "$",
        system,
        log,
      });
      await sweeper.retain(topic, "subscriber");
      return member;
    },

    async *read(topic, { from = "first", follow = false, signal }) {
      const changes = new Changes(system.clock, LOOK);
      using _listening = follow ? await notifications.listen(topic, () => changes.wake()) : undefined;
      let after = from === "new" ? await store.head(topic) : await start(topic, from);
      // "first" is the oldest event that is left at the first read. After that, deleted events are a gap.
      for (let exact = from !== "first"; !signal.aborted; exact = true) {
        const seen = changes.count;
        const { deleted, events, next } = await store.read(topic, after);
        if (deleted !== undefined && isAfter(deleted, after)) {
          if (exact) throw await gone(topic, `after position ${after}`);
          after = deleted;
        }
        yield* events;
        if (follow) notifications.check();
        if (isAfter(next, after)) after = next;
        else if (follow) await changes.after(seen, { signal });
        else return;
      }
    },

    storedId: () =>
      space.link.run(
        (client) => storedIdOf(client, { key: space.key("id"), fresh: uuid(system.entropy) }),
        BRIEF,
      ),
    queues: () => queuesOf(space),
    deleteQueue: (topic, queue) => sweeper.drop(topic, queue),

    async [Symbol.asyncDispose]() {
      sweeper.stop();
      await Promise.all([space.link[Symbol.asyncDispose](), notifications[Symbol.asyncDispose]()]);
    },
  };
}

/** Whether one position is after another. */
function isAfter(one: string, other: string): boolean {
  const [ms = 0, n = 0] = one.split("-").map(Number);
  const [otherMs = 0, otherN = 0] = other.split("-").map(Number);
  return ms > otherMs || (ms === otherMs && n > otherN);
}

/** The plugin for `--broker redis`. The address may be a URL with user and password. */
export default definePlugin({
  kind: "broker",
  name: "redis",
  namespaces: true,
  flags: { broker_retention: RETENTION_FLAG, broker_lease: LEASE_FLAG },
  create: ({ address, namespace, options, system, log, limits, tls }) =>
    createRedisBroker({
      address,
      tls,
      namespace,
      system,
      log,
      maxMessage: limits.maxMessage,
      retention: options.broker_retention,
      lease: options.broker_lease,
    }),
}) as Plugin<
  "broker",
  { readonly broker_retention: typeof RETENTION_FLAG; readonly broker_lease: typeof LEASE_FLAG }
>;
