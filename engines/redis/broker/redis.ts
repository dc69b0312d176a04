/**
 * The `redis` broker. It stores events in streams of a Redis server, with the package `ioredis`.
 *
 * @module
 */

import type { Redis as Client } from "ioredis";
import { DataLossCheck, type DataLossOptions } from "../../shared/data_loss.ts";
import { BROKER_ABILITIES } from "../../../runtime/broker/rules.ts";
import type { Broker, DeadLetters, ReadFrom, RetryPolicy } from "../../../runtime/broker/broker.ts";
import {
  ChangeNotifier,
  checkLease,
  checkRetention,
  createBroker,
  eventsDeletedError,
  LEASE_FLAG,
  RETENTION_FLAG,
} from "../../../runtime/broker/create_broker.ts";
import type { QueueDriver } from "../../../runtime/broker/driver.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { importApart } from "../../../runtime/base/system/async_context.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import type { DialTlsOptions, Platform, System } from "../../../runtime/base/system/platform.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { RedisAddress } from "../client/address.ts";
import { RedisConnection } from "../client/redis.ts";
import { readQueueStates } from "./backlog.ts";
import { checkPosition, Keyspace, SHORT_RETRY_OPTIONS } from "./keys.ts";
import { redisSchedule } from "./delayed_events.ts";
import { FALLBACK_POLL_INTERVAL, joinRedisQueue } from "./consumer.ts";
import { Notifications } from "./notifications.ts";
import { createTopicPublisher } from "./outgoing.ts";
import { redisQueueRecords } from "./queue_records.ts";
import { BROKER_SCRIPTS } from "./scripts.ts";
import { checkServer, EvictionPolicy, storedIdOf } from "./server.ts";
import { RedisStore } from "./commands.ts";
import { Sweeper } from "./sweeper.ts";

/** The largest possible sequence number, which is the second part of a position. */
const MAX_SEQUENCE_NUMBER = "18446744073709551615";

/** Options of {@link createRedisBroker}. */
export interface RedisBrokerOptions extends DataLossOptions {
  /**
   * The address of the server: `host:port`, or `redis://user:password@host:port/database`. Use `rediss://` for TLS.
   *
   * @default {"127.0.0.1:6379"}
   */
  readonly address?: string | undefined;
  /** The namespace, which separates this broker's topics from those of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** The TLS certificates for `rediss://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** Provides the clock, random numbers, ids, and a callback at the end of the current tick of the event loop. */
  readonly system: Pick<System, "clock" | "random" | "entropy"> & {
    readonly platform: Pick<Platform, "endOfTurn">;
  };
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /**
   * How long the events of a topic remain readable, in ms. Redis holds them in memory. Events that a queue has not
   * handled yet are retained beyond that time.
   *
   * @default {as stored with the topic, or 1 hour}
   */
  readonly retention?: number | undefined;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** Maximum size of a message, in bytes. @default {no limit} */
  readonly maxMessage?: number;
  /** How long events stay reserved for a process that has stopped responding, in ms. @default {5000} */
  readonly lease?: number | undefined;
}

/** A broker that stores events in Redis. */
export interface RedisBroker extends Broker {
  /** The dead letters of all processes that use this server. */
  readonly deadLetters: DeadLetters;
}

/**
 * Creates a broker that stores events in Redis 6.2 or later, or in Valkey.
 *
 * `publish` resolves when the server has stored the event. A queue receives every event since its first subscription,
 * including events that are published while none of its consumers is running. Events with the same key are handled one
 * after the other. The connection is opened with the first publication or subscription.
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
  checkOptionNames(options, {
    names: [
      "address",
      "namespace",
      "tls",
      "system",
      "log",
      "retention",
      "retry",
      "maxMessage",
      "lease",
      "acceptDataLoss",
      "dataRisks",
    ],
    of: "createRedisBroker",
    takesMore: true,
  });
  const { address, namespace, tls, system, log = SILENT, retry, maxMessage } = options;
  // Use a hash tag as the prefix, because a script needs all its keys on one node of a cluster. Each namespace has its
  // own tag, so namespaces spread over the shards.
  const prefix = namespace !== undefined ? `{muon@${namespace}}` : isCluster(address) ? "{muon}" : "muon";
  const dataLoss = new DataLossCheck("redis-broker", options);
  const checkRedisServer = (client: Client, address: RedisAddress) =>
    checkServer(client, { prefix, address, dataLoss });
  const connectionSettings = {
    address,
    tls,
    ...prefix !== "muon" && { slot: prefix },
    scripts: BROKER_SCRIPTS,
    rights: `~${prefix}:* &${prefix}:* +@all -@dangerous +info`,
    check: checkRedisServer,
    clock: system.clock,
  };
  const keyspace = new Keyspace(await RedisConnection.load({ ...connectionSettings, log }), prefix);
  // This connection does not log, because the connection for events already reports an outage.
  const notifications = new Notifications(
    await RedisConnection.load({ ...connectionSettings, log: SILENT }),
    keyspace,
    system.clock,
  );
  return createBroker(redisDriver(keyspace, notifications, options), {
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
  keyspace: Keyspace,
  notifications: Notifications,
  options: RedisBrokerOptions,
): QueueDriver {
  const { address = "127.0.0.1:6379", system, log = SILENT, retention } = options;
  if (retention !== undefined) checkRetention(retention);
  const store = new RedisStore(keyspace, checkLease(options.lease));
  const sweeper = new Sweeper(keyspace, { retention, system, log });
  const evictionPolicy = new EvictionPolicy(keyspace.connection, system.clock);
  const delayedEventSchedule = redisSchedule(keyspace);
  const publishersByTopic = new Map<string, ReturnType<typeof createTopicPublisher>>();

  /** Waits for a write. The first write to a topic also stores the topic's retention. */
  async function awaitWrite<T>(topics: readonly string[], write: Promise<T>): Promise<T> {
    const retentionWrites = topics.map((topic) => sweeper.retain(topic, "publisher")).filter(
      Boolean,
    );
    try {
      return await write;
    } catch (error) {
      if (error instanceof MuonError && error.status === "resource_exhausted") sweeper.freeMemory();
      throw error;
    } finally {
      if (retentionWrites.length > 0) await Promise.all(retentionWrites);
    }
  }

  /**
   * Returns the position after which to start reading.
   *
   * @throws {MuonError} `out_of_range` if events after that position were deleted.
   */
  async function startPositionOf(topic: string, from: Exclude<ReadFrom, "new">): Promise<string> {
    if (from !== "first" && "after" in from) checkPosition(from.after);
    const { deleted = "0-0" } = await store.read(topic, `0-${MAX_SEQUENCE_NUMBER}`, 1);
    if (from === "first") return deleted;
    if ("after" in from) {
      if (isAfter(deleted, from.after)) {
        throw await createDeletedEventsError(topic, `after position ${from.after}`);
      }
      return from.after;
    }
    const startTime = Math.max(1, Math.ceil(Number(from.time)));
    const afterPosition = `${startTime - 1}-${MAX_SEQUENCE_NUMBER}`;
    if (isAfter(deleted, afterPosition)) {
      throw await createDeletedEventsError(topic, `since ${new Date(startTime).toISOString()}`);
    }
    return afterPosition;
  }

  async function createDeletedEventsError(topic: string, rangeText: string): Promise<MuonError> {
    const { events: [oldest] } = await store.read(topic, "0-0", 1);
    return eventsDeletedError(topic, rangeText, {
      retention: await sweeper.retentionOf(topic),
      oldest: oldest?.position,
    });
  }

  return {
    name: "redis",
    can: BROKER_ABILITIES.redis!,
    namespace: options.namespace,
    address,
    open: () => keyspace.connection.run(() => Promise.resolve()),
    letters: store,
    schedule: {
      ...delayedEventSchedule,
      add: (topic, message, addOptions) =>
        awaitWrite([topic], delayedEventSchedule.add(topic, message, addOptions)),
    },

    publish(topic, message, { signal, deduplicationId }) {
      let publishToTopic = publishersByTopic.get(topic);
      if (publishToTopic === undefined) {
        publishToTopic = createTopicPublisher(async (messages) => {
          const [receiverCount] = await awaitWrite([topic], store.publish(messages));
          return receiverCount!;
        }, system.platform);
        publishersByTopic.set(topic, publishToTopic);
      }
      return untilAborted(publishToTopic({ topic, message, deduplicationId }, signal), signal);
    },

    publishAll: (messages, { signal }) =>
      untilAborted(awaitWrite(messages.map(({ topic }) => topic), store.publish(messages, signal)), signal),

    async join(topic, { queue, from }) {
      const consumerId = { topic, queue, id: uuid(system.entropy) };
      // Resolve `from` only for a new queue. An existing queue continues where it is, even if its original start has
      // been deleted.
      const isNew = from !== "new" && !await store.hasQueue(topic, queue);
      const consumer = await joinRedisQueue(store, {
        consumerId,
        eviction: evictionPolicy,
        notifications,
        start: isNew ? await startPositionOf(topic, from) : "$",
        system,
        log,
      });
      await sweeper.retain(topic, "subscriber");
      return consumer;
    },

    async *read(topic, { from = "first", follow = false, signal }) {
      const changeNotifier = new ChangeNotifier(system.clock, FALLBACK_POLL_INTERVAL);
      using _listening = follow ? await notifications.listen(topic, () => changeNotifier.wake()) : undefined;
      let afterPosition = from === "new" ? await store.head(topic) : await startPositionOf(topic, from);
      // With "first", reading starts at the oldest event that still exists at the first read. After that, deleted
      // events are a gap, which is an error.
      for (let failsOnGap = from !== "first"; !signal.aborted; failsOnGap = true) {
        const seenChangeCount = changeNotifier.count;
        const { deleted, events, next } = await store.read(topic, afterPosition);
        if (deleted !== undefined && isAfter(deleted, afterPosition)) {
          if (failsOnGap) throw await createDeletedEventsError(topic, `after position ${afterPosition}`);
          afterPosition = deleted;
        }
        yield* events;
        if (follow) notifications.check();
        if (isAfter(next, afterPosition)) afterPosition = next;
        else if (follow) await changeNotifier.after(seenChangeCount, { signal });
        else return;
      }
    },

    storedId: () =>
      keyspace.connection.run(
        (client) => storedIdOf(client, { key: keyspace.key("id"), fresh: uuid(system.entropy) }),
        SHORT_RETRY_OPTIONS,
      ),
    queues: () => readQueueStates(keyspace),
    async deleteQueue(topic, queue) {
      await store.recordHadQueue(topic);
      await sweeper.drop(topic, queue);
    },
    async controlQueue(topic, queue) {
      const { controlRedisQueue } = await importApart(() => import("./queue_control.ts"));
      return await controlRedisQueue(keyspace, { topic, queue, store });
    },
    ...redisQueueRecords(keyspace),

    async [Symbol.asyncDispose]() {
      sweeper.stop();
      await Promise.all([keyspace.connection[Symbol.asyncDispose](), notifications[Symbol.asyncDispose]()]);
    },
  };
}

/** Whether `position` comes after `other` in a stream. */
function isAfter(position: string, other: string): boolean {
  const [ms = 0, sequenceNumber = 0] = position.split("-").map(Number);
  const [otherMs = 0, otherSequenceNumber = 0] = other.split("-").map(Number);
  return ms > otherMs || (ms === otherMs && sequenceNumber > otherSequenceNumber);
}

/** The plugin for `--broker redis`. The address may be a URL with user and password. */
export default definePlugin({
  kind: "broker",
  name: "redis",
  namespaces: true,
  flags: { broker_retention: RETENTION_FLAG, broker_lease: LEASE_FLAG },
  create: ({ address, namespace, options, acceptDataLoss, dataRisks, system, log, limits, tls }) =>
    createRedisBroker({
      address,
      tls,
      namespace,
      system,
      log,
      maxMessage: limits.maxMessage,
      retention: options.broker_retention,
      lease: options.broker_lease,
      acceptDataLoss,
      dataRisks,
    }),
}) as Plugin<
  "broker",
  { readonly broker_retention: typeof RETENTION_FLAG; readonly broker_lease: typeof LEASE_FLAG }
>;

// Declaration files need these names for inferred types.
export type { DataLossOptions } from "../../shared/data_loss.ts";
