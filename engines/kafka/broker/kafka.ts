/**
 * The `kafka` broker. It stores events in Apache Kafka, with the package `@platformatic/kafka`.
 *
 * @module
 */

import { BROKER_ABILITIES } from "../../../runtime/broker/rules.ts";
import {
  type Broker,
  type DeadLetters,
  type ExternalState,
  type RetryPolicy,
  TOMBSTONE_HEADER,
} from "../../../runtime/broker/broker.ts";
import {
  checkLease,
  checkRetention,
  createBroker,
  LEASE_FLAG,
  openBroker,
  type OpeningOptions,
  RETENTION_FLAG,
} from "../../../runtime/broker/create_broker.ts";
import type { InternalJoinOptions, QueueDriver } from "../../../runtime/broker/driver.ts";
import { createPipelinedPublishers, writeNative } from "../../../runtime/broker/native.ts";
import { DataLossCheck, type DataLossOptions } from "../../shared/data_loss.ts";
import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import type { DialTlsOptions, Platform, System } from "../../../runtime/base/system/platform.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { DEFAULT_ADDRESS, type KafkaAddress, parseKafkaAddress } from "./address.ts";
import { QueueOrigins } from "./queue_origins.ts";
import { KafkaCluster, type KafkaTopic } from "./cluster.ts";
import { ignoreAccessDenied } from "./connections.ts";
import { loadKafka } from "./package.ts";
import { GroupMember } from "./group.ts";
import { KafkaDeadLetters } from "./dead_letters.ts";
import { KafkaConsumer } from "./member.ts";
import { KafkaNames } from "./names.ts";
import { controlKafkaQueue, PauseFlag } from "./pause.ts";
import { AccessTokens } from "./oauth.ts";
import { SoleOwner } from "./owner.ts";
import { listQueues } from "./queue_states.ts";
import { KafkaQueues } from "./queues.ts";
import { readTopic, startOffsetsOf } from "./read.ts";
import { CompactedTable } from "./table.ts";
import { checkTopics, replicaRisksOf } from "./topic_checks.ts";
import {
  DEAD_LETTER_TOPIC_SPEC,
  eventTopicSpecOf,
  QUEUE_ORIGINS_TOPIC_SPEC,
  REDRIVE_TOPIC_SPEC,
  type TopicSpec,
} from "./topic_plan.ts";
import { TopicWriter } from "./writer.ts";

/** The default session timeout, in ms. Kafka refuses less than 6 s by default. */
const DEFAULT_LEASE = 10_000;
/** How long the broker waits for the cluster at startup, in ms. */
const STARTUP_TIMEOUT = 15_000;

/** Options of {@link createKafkaBroker}. */
export interface KafkaBrokerOptions extends DataLossOptions, OpeningOptions {
  /**
   * Some nodes of the cluster: `host:port,host:port`, or `kafka://user:password@host:port`; `kafkas://` for TLS.
   *
   * @default {"127.0.0.1:9092"}
   */
  readonly address?: string | undefined;
  /** A namespace that separates this broker's topics from the topics of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Kafka's `client.id`, unless the address has `?client_id=`. @default {"muon"} */
  readonly clientId?: string | undefined;
  /**
   * Returns an access token for `?mechanism=oauthbearer`. It is called each time a connection logs in.
   *
   * @default {tokens come from the `?oauth_url=` of the address}
   */
  readonly token?: (() => string | Promise<string>) | undefined;
  /** Certificates for `kafkas://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** Provides the clock, random numbers, ids, and a callback at the end of the current tick of the event loop. */
  readonly system: Pick<System, "clock" | "random" | "entropy"> & {
    readonly platform: Pick<Platform, "endOfTurn">;
  };
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /**
   * How long topics that the broker creates retain events, in ms, whether or not the events have been handled.
   * @default {the server's setting}
   */
  readonly retention?: number | undefined;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** Maximum size of a message, in bytes. @default {the topic's limit} */
  readonly maxMessage?: number;
  /**
   * How long a process that has stopped responding keeps its partitions, in ms. This is Kafka's session timeout.
   * @default {10000}
   */
  readonly lease?: number | undefined;
  /** @internal Set if all topics of this broker are external. @default {they are not} */
  readonly external?: ExternalState | undefined;
}

/** A broker that stores events in Kafka. */
export interface KafkaBroker extends Broker {
  /** The dead letters of all processes. */
  readonly deadLetters: DeadLetters;
}

/**
 * Creates a broker that stores events in Kafka 3.5 or later.
 *
 * `publish` resolves when all in-sync replicas have the event. A queue is a consumer group, whose members share the
 * partitions. Events with the same key are handled one after the other.
 *
 * @throws {TypeError} If the address is invalid.
 * @throws {MuonError} If the cluster cannot be reached within 15 s, or refuses the login.
 * @throws {StartError} If the package `@platformatic/kafka` is not installed.
 *
 * @example
 * ```ts
 * await using broker = await createKafkaBroker({ system, address: "10.0.0.2:9092,10.0.0.3:9092" });
 * await broker.subscribe("order.placed", ({ message }) => mail(message), { queue: "mailer" });
 * await broker.publish("order.placed", { id: "1", header: {}, body: utf8("{}") });
 * ```
 */
export async function createKafkaBroker(options: KafkaBrokerOptions): Promise<KafkaBroker> {
  checkOptionNames(options, {
    names: [
      "address",
      "namespace",
      "clientId",
      "token",
      "tls",
      "system",
      "log",
      "retention",
      "retry",
      "maxMessage",
      "lease",
      "acceptDataLoss",
      "dataRisks",
      "opensLater",
      "external",
    ],
    of: "createKafkaBroker",
    takesMore: true,
  });
  const { tls, system, log = SILENT, retry, maxMessage } = options;
  const isExternal = options.external !== undefined;
  const address = parseKafkaAddress(options.address ?? DEFAULT_ADDRESS, { isExternal });
  const clientId = address.clientId ?? options.clientId ?? "muon";
  const token = createTokenSource(address, options);
  const kafkaPackage = await loadKafka();
  const cluster = new KafkaCluster({
    kafka: kafkaPackage,
    address,
    tls,
    clientId,
    token,
    clock: system.clock,
  }, log);
  const names = new KafkaNames(options.namespace, address.plainGroups, { isExternal });
  const driver = createKafkaDriver(cluster, names, options);
  const broker = createBroker(driver, { system, log, retry, limits: { maxMessage } });
  return await openBroker(broker as KafkaBroker, options);
}

function createTokenSource(
  { login, text }: KafkaAddress,
  { token, system }: KafkaBrokerOptions,
): KafkaBrokerOptions["token"] {
  if (login?.mechanism !== "OAUTHBEARER") {
    if (token === undefined) return undefined;
    throw new TypeError("The option token of the kafka broker needs ?mechanism=oauthbearer in the address");
  }
  if ((login.client === undefined) === (token === undefined)) {
    throw new TypeError(
      "A login at Kafka with OAuth needs either ?oauth_url= in the address, or the option token",
    );
  }
  return token ?? new AccessTokens(login.client!, { clock: system.clock, servers: text, fetch }).get;
}

function createKafkaDriver(
  cluster: KafkaCluster,
  names: KafkaNames,
  options: KafkaBrokerOptions,
): QueueDriver {
  const { namespace, system: { platform, random, entropy }, retention } = options;
  const { format } = cluster.address;
  const lease = Math.ceil(checkLease(options.lease ?? DEFAULT_LEASE));
  const retentionMs = retention === undefined
    ? undefined
    : Math.min(2 ** 53, Math.ceil(checkRetention(retention)));
  const eventTopicShape = names.isExternal ? undefined : eventTopicSpecOf(cluster.address, retentionMs);
  const dataLoss = new DataLossCheck("kafka-broker", options);
  const checkEventTopic = (topic: KafkaTopic): Promise<void> =>
    dataLoss.check(replicaRisksOf(cluster, topic));
  const writers = new Map<string, TopicWriter>();
  const queueOrigins = new QueueOrigins(cluster, tableOf(names.queueOriginsTopic, QUEUE_ORIGINS_TOPIC_SPEC));
  const queues = new KafkaQueues(cluster, names, queueOrigins);
  const deadLetters = new KafkaDeadLetters(
    tableOf(names.letters, DEAD_LETTER_TOPIC_SPEC),
    cluster.clock,
    async (queueId, message) => {
      if (!await queues.has(queueId)) return false;
      const record = { ...writeNative(queueId.topic, message, { hasKeys: true }), key: message.key };
      return await writerOf(names.redrive(queueId), REDRIVE_TOPIC_SPEC).write(record).then(() => true);
    },
  );

  function writerOf(name: string, shape: TopicSpec | undefined): TopicWriter {
    const existingWriter = writers.get(name);
    if (existingWriter !== undefined) return existingWriter;
    // Use the configured partitioner only for event topics. In muon's internal topics, all processes must agree on the
    // partition of a key.
    const hashesWithCrc = shape === eventTopicShape && cluster.address.hashesWithCrc;
    const firstPartition = Math.floor(random.next() * 2 ** 30);
    const writer = new TopicWriter(cluster, {
      name,
      topicSpec: shape,
      platform,
      roundRobinStart: firstPartition,
      hashesWithCrc,
      checkTopic: shape === eventTopicShape ? checkEventTopic : undefined,
    });
    writers.set(name, writer);
    return writer;
  }

  function tableOf(name: string, shape: TopicSpec): CompactedTable {
    return new CompactedTable(cluster, name, writerOf(name, shape));
  }

  /**
   * Returns the Kafka topics that a subscription reads: the event topic, and the queue's redrive topic if a dead letter
   * has ever been sent again.
   */
  async function topicsOf(topic: string, queue: string | undefined): Promise<KafkaTopic[]> {
    const name = names.topic(topic);
    const eventTopic = await cluster.find(name, { fresh: true }) ??
      await cluster.ensure(name, eventTopicShape);
    const redriveTopic = queue === undefined ? undefined : await cluster
      .find(names.redrive({ topic, queue }), { fresh: true })
      .catch(ignoreAccessDenied);
    return redriveTopic === undefined ? [eventTopic] : [eventTopic, redriveTopic];
  }

  async function eventTopicOf(topic: string): Promise<KafkaTopic> {
    return (await cluster.withRetries(() => topicsOf(topic, undefined)))[0]!;
  }

  async function joinQueue(
    topic: string,
    { queue, from, asksForNew }: InternalJoinOptions,
  ): Promise<KafkaConsumer> {
    const topics = await cluster.withRetries(() => topicsOf(topic, queue));
    const eventTopic = topics[0]!;
    const redrive = queue === undefined ? undefined : names.redrive({ topic, queue });
    const check = () => checkTopics(cluster, { events: eventTopic.name, letters: names.letters, redrive });
    // A server that does not respond is not refused here. The steps below report that.
    await dataLoss.check({ settings: await check().catch((): string[] => []) });
    await cluster.withRetries(() => checkEventTopic(eventTopic));
    const openedQueue = queue === undefined
      ? undefined
      : await queues.open({ topic, queue }, eventTopic, from === "new" && !asksForNew ? undefined : from);
    const startOffsets = openedQueue?.start ?? await startOffsetsOf(cluster, eventTopic, from);
    const readerId = queue ?? uuid(entropy);
    const readPause = () => queueOrigins.isPaused(queue!, eventTopic);
    const isPaused = queue === undefined ? undefined : await readPause();
    let groupMember: GroupMember | undefined;
    const consumer = new KafkaConsumer(cluster, {
      topic,
      queue,
      lease,
      topics,
      pollTopics: () => topicsOf(topic, queue),
      check,
      pause: isPaused === undefined
        ? undefined
        : new PauseFlag({ isSet: isPaused, read: readPause, clock: cluster.clock }),
      createOwner: (notify) => {
        if (queue === undefined) return new SoleOwner(eventTopic, startOffsets);
        return groupMember = new GroupMember(cluster, {
          group: names.group({ topic, queue }),
          topics,
          ...openedQueue!,
          lease,
          obeysPause: isPaused !== undefined,
          notify,
        });
      },
      storeDeadLetter: (source, deadLetter) => deadLetters.add(`${source}/${readerId}`, deadLetter),
    });
    try {
      await Promise.all([groupMember?.ready(), consumer.check()]);
      return consumer;
    } catch (error) {
      groupMember!.close();
      await consumer.leave().catch(() => {});
      throw error;
    }
  }

  return {
    name: "kafka",
    can: BROKER_ABILITIES.kafka!,
    namespace,
    address: options.address ?? DEFAULT_ADDRESS,
    async open() {
      const deadline = cluster.clock.now() + STARTUP_TIMEOUT;
      const formatMarker = await cluster.withRetries(() => cluster.find(names.formatMarker), deadline)
        .catch(ignoreAccessDenied);
      checkFormat(`the events in Kafka at ${cluster.address.text}`, formatMarker && 2);
    },
    letters: deadLetters,
    join: joinQueue,
    checkTopic: (topic) => names.check(topic),
    ...createPipelinedPublishers((topic, message) => {
      const { header, body } = writeNative(topic, message, { format, hasKeys: true });
      const isTombstone = body.length === 0 && TOMBSTONE_HEADER in header;
      const record = { key: message.key, header, body: isTombstone ? undefined : body };
      return (signal) => writerOf(names.topic(topic), eventTopicShape).write(record, signal).then(() => 1);
    }),
    async *read(topic, { from = "first", follow = false, signal }) {
      if (names.isExternal) await cluster.withRetries(() => cluster.ensure(topic, undefined));
      yield* readTopic(cluster, names.topic(topic), { topic, from, follow, signal });
    },
    // Identify the stored data by the id of the topic of queue origins. The cluster's id would not do, because all
    // clusters that were started from one container image have the same id.
    async storedId() {
      const id = (await cluster.find(names.queueOriginsTopic, { fresh: true }))?.id;
      // A server that does not support topic ids returns an id of only zeros.
      return id !== undefined && /[^0-]/.test(id) ? id : undefined;
    },
    firstQueues: names.isExternal ? undefined : {
      // A group that another client has created is no new queue, although it has no origin.
      isFirst: async (topic, queue) =>
        !await queueOrigins.hasHadQueue(await eventTopicOf(topic)) && !await queues.has({ topic, queue }),
      async timeOf(topic) {
        const eventTopic = await cluster.withRetries(() => cluster.find(names.topic(topic), { fresh: true }));
        return eventTopic && await queueOrigins.firstQueueTimeOf(eventTopic);
      },
      record: async (topic, time) => await queueOrigins.recordFirstQueue(await eventTopicOf(topic), time),
    },
    queues: () => listQueues(cluster, names, queueOrigins),
    deleteQueue: (topic, queue) => queues.delete({ topic, queue }),
    async controlQueue(topic, queue) {
      const eventTopic = await cluster.withRetries(() => cluster.find(names.topic(topic), { fresh: true }));
      // A group that only other clients use has no origin.
      if (eventTopic === undefined || await queueOrigins.get(queue, eventTopic) === undefined) {
        return undefined;
      }
      return controlKafkaQueue(cluster, {
        queueId: { topic, queue },
        topic: eventTopic,
        names,
        origins: queueOrigins,
      });
    },
    [Symbol.asyncDispose]() {
      cluster.close();
      return Promise.resolve();
    },
  };
}

/** The plugin for `--broker kafka`. The address may be a URL with user and password. */
export default definePlugin({
  kind: "broker",
  name: "kafka",
  namespaces: true,
  flags: {
    broker_retention: RETENTION_FLAG,
    broker_lease: { ...LEASE_FLAG, help: LEASE_FLAG.help.replace(/5s$/, "10s") },
  },
  create: (
    {
      address,
      namespace,
      service,
      options,
      system,
      log,
      limits,
      tls,
      acceptDataLoss,
      dataRisks,
      external,
      opensLater,
    },
  ) =>
    createKafkaBroker({
      address,
      tls,
      namespace,
      system,
      clientId: service,
      log,
      maxMessage: limits.maxMessage,
      retention: options.broker_retention,
      lease: options.broker_lease,
      acceptDataLoss,
      dataRisks,
      opensLater,
      external,
    }),
}) as Plugin<
  "broker",
  {
    readonly broker_retention: typeof RETENTION_FLAG;
    readonly broker_lease: { readonly type: "period"; readonly help: string };
  }
>;

// Declaration files need these names for inferred types.
export type { DataLossOptions } from "../../shared/data_loss.ts";
export type { OpeningOptions } from "../../../runtime/broker/create_broker.ts";
