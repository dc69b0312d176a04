/**
 * The `kafka` broker. It stores events in Apache Kafka, with the package `@platformatic/kafka`.
 *
 * @module
 */

import { BROKER_ABILITIES } from "../../../runtime/broker/abilities.ts";
import {
  type Broker,
  type DeadLetters,
  type RetryPolicy,
  TOMBSTONE_HEADER,
} from "../../../runtime/broker/broker.ts";
import { createBroker } from "../../../runtime/broker/create_broker.ts";
import type { OwnJoinOptions, QueueDriver } from "../../../runtime/broker/driver.ts";
import { checkLease, LEASE_FLAG } from "../../../runtime/broker/member.ts";
import { writeNative } from "../../../runtime/broker/native.ts";
import { pipeline } from "../../../runtime/broker/pipeline.ts";
import { checkRetention, RETENTION_FLAG } from "../../../runtime/broker/retention.ts";
import { asExternal, externalIn } from "../../../runtime/broker/routes.ts";
import { checkFormat } from "../../../runtime/model/stored_format.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { uuid } from "../../../runtime/system/entropy.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import type { DialTlsOptions, Platform, System } from "../../../runtime/system/platform.ts";
import { warnOfNames } from "../../../runtime/util/unknown_options.ts";
import { DEFAULT_ADDRESS, type KafkaAddress, kafkaAddress } from "./address.ts";
import { Births } from "./births.ts";
import { Cluster, type Topic } from "./cluster.ts";
import { loadKafka, unlessDenied } from "./connections.ts";
import { GroupMember } from "./group.ts";
import { KafkaLetters } from "./letters.ts";
import { KafkaMember } from "./member.ts";
import { Names } from "./names.ts";
import { AccessTokens } from "./oauth.ts";
import { SoleOwner } from "./owner.ts";
import { listQueues } from "./queue_states.ts";
import { Queues } from "./queues.ts";
import { readTopic, startOf } from "./read.ts";
import { Table } from "./table.ts";
import { checkTopics } from "./topic_checks.ts";
import { BIRTHS, eventShape, LETTERS, REDRIVE, type Shape } from "./topic_plan.ts";
import { Writer } from "./writer.ts";

/** The default session timeout, in ms. Kafka refuses less than 6 s by default. */
const LEASE = 10_000;
/** How long the start waits for the cluster, in ms. */
const START = 15_000;

/** Options of {@link createKafkaBroker}. */
export interface KafkaBrokerOptions {
  /**
   * Some nodes of the cluster: `host:port,host:port`, or `kafka://user:password@host:port`; `kafkas://` for TLS.
   *
   * @default {"127.0.0.1:9092"}
   */
  readonly address?: string | undefined;
  /** Keeps its topics apart from those of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Kafka's `client.id`, unless the address has `?client_id=`. @default {"muon"} */
  readonly clientId?: string | undefined;
  /**
   * Returns an access token for `?mechanism=oauthbearer`. It is called at each login of a connection.
   *
   * @default {tokens come from the `?oauth_url=` of the address}
   */
  readonly token?: (() => string | Promise<string>) | undefined;
  /** Certificates for `kafkas://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** Clock, random numbers, ids, and the end of the turn. */
  readonly system: Pick<System, "clock" | "random" | "entropy"> & {
    readonly platform: Pick<Platform, "endOfTurn">;
  };
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /** How long the topics that it creates keep events, in ms, handled or not. @default {the server's setting} */
  readonly retention?: number | undefined;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** Maximum size of a message, in bytes. @default {the topic's limit} */
  readonly maxMessage?: number;
  /** How long a process that does not respond keeps its partitions, in ms. @default {10000} */
  readonly lease?: number | undefined;
}

/** A broker that stores events in Kafka. */
export interface KafkaBroker extends Broker {
  /** The dead letters of all processes. */
  readonly deadLetters: DeadLetters;
}

/**
 * Creates a broker that stores events in Kafka 3.5 or later.
 *
 * `publish` resolves when all replicas that are in sync have the event. A queue is a consumer group, whose members share
 * the partitions. Events with the same key are handled one after the other.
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
  warnOfNames(options, {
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
    ],
    of: "createKafkaBroker",
    takesMore: true,
  });
  const { tls, system, log = SILENT, retry, maxMessage } = options;
  const isExternal = externalIn(options) !== undefined;
  const address = kafkaAddress(options.address ?? DEFAULT_ADDRESS, { isExternal });
  const clientId = address.clientId ?? options.clientId ?? "muon";
  const token = tokenSource(address, options);
  const kafka = await loadKafka();
  const cluster = new Cluster({ kafka, address, tls, clientId, token, clock: system.clock }, log);
  const names = new Names(options.namespace, address.plainGroups, { isExternal });
  const driver = kafkaDriver(cluster, names, options);
  try {
    const marker = await cluster.patiently(() => cluster.find(names.marker), system.clock.now() + START)
      .catch(unlessDenied);
    checkFormat(`the events in Kafka at ${address.text}`, marker && 2);
  } catch (error) {
    cluster.close();
    throw error;
  }
  return createBroker(driver, { system, log, retry, limits: { maxMessage } }) as KafkaBroker;
}

function tokenSource(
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

function kafkaDriver(cluster: Cluster, names: Names, options: KafkaBrokerOptions): QueueDriver {
  const { namespace, system: { platform, random, entropy }, retention } = options;
  const { format } = cluster.address;
  const lease = Math.ceil(checkLease(options.lease ?? LEASE));
  const keep = retention === undefined ? undefined : Math.min(2 ** 53, Math.ceil(checkRetention(retention)));
  const events = names.isExternal ? undefined : eventShape(cluster.address, keep);
  const writers = new Map<string, Writer>();
  const births = new Births(cluster, tableOf(names.queues, BIRTHS));
  const queues = new Queues(cluster, names, births);
  const letters = new KafkaLetters(tableOf(names.letters, LETTERS), cluster.clock, async (place, message) => {
    if (!await queues.has(place)) return false;
    const record = { ...writeNative(place.topic, message, { hasKeys: true }), key: message.key };
    return await writerOf(names.redrive(place), REDRIVE).write(record).then(() => true);
  });

  function writerOf(name: string, shape: Shape | undefined): Writer {
    const known = writers.get(name);
    if (known !== undefined) return known;
    // All processes must agree on the partition of a key in muon's own topics.
    const hashesWithCrc = shape === events && cluster.address.hashesWithCrc;
    const turn = Math.floor(random.next() * 2 ** 30);
    const writer = new Writer(cluster, { name, shape, platform, turn, hashesWithCrc });
    writers.set(name, writer);
    return writer;
  }

  function tableOf(name: string, shape: Shape): Table {
    return new Table(cluster, name, writerOf(name, shape));
  }

  /** Returns the topic with the events and, once a dead letter was sent again, the queue's own. */
  async function topicsOf(topic: string, queue: string | undefined): Promise<Topic[]> {
    const name = names.topic(topic);
    const first = await cluster.find(name, { fresh: true }) ?? await cluster.ensure(name, events);
    const second = queue === undefined ? undefined : await cluster
      .find(names.redrive({ topic, queue }), { fresh: true })
      .catch(unlessDenied);
    return second === undefined ? [first] : [first, second];
  }

  async function join(topic: string, { queue, from, asksForNew }: OwnJoinOptions): Promise<KafkaMember> {
    const topics = await cluster.patiently(() => topicsOf(topic, queue));
    const first = topics[0]!;
    const opened = queue === undefined
      ? undefined
      : await queues.open({ topic, queue }, first, from === "new" && !asksForNew ? undefined : from);
    const start = opened?.start ?? await startOf(cluster, first, from);
    const redrive = queue === undefined ? undefined : names.redrive({ topic, queue });
    const reader = queue ?? uuid(entropy);
    let group: GroupMember | undefined;
    const member = new KafkaMember(cluster, {
      topic,
      queue,
      lease,
      topics,
      look: () => topicsOf(topic, queue),
      check: () => checkTopics(cluster, { events: first.name, letters: names.letters, redrive }),
      own: (notify) => {
        if (queue === undefined) return new SoleOwner(first, start);
        return group = new GroupMember(cluster, {
          group: names.group({ topic, queue }),
          topics,
          ...opened!,
          lease,
          notify,
        });
      },
      bury: (source, letter) => letters.add(`${source}/${reader}`, letter),
    });
    try {
      await Promise.all([group?.ready(), member.check()]);
      return member;
    } catch (error) {
      group!.close();
      await member.leave().catch(() => {});
      throw error;
    }
  }

  return {
    name: "kafka",
    can: BROKER_ABILITIES.kafka!,
    namespace,
    address: options.address ?? DEFAULT_ADDRESS,
    letters,
    join,
    checkTopic: (topic) => names.check(topic),
    ...pipeline((topic, message) => {
      const { header, body } = writeNative(topic, message, { format, hasKeys: true });
      const isTombstone = body.length === 0 && TOMBSTONE_HEADER in header;
      const record = { key: message.key, header, body: isTombstone ? undefined : body };
      return (signal) => writerOf(names.topic(topic), events).write(record, signal).then(() => 1);
    }),
    async *read(topic, { from = "first", follow = false, signal }) {
      if (names.isExternal) await cluster.patiently(() => cluster.ensure(topic, undefined));
      yield* readTopic(cluster, names.topic(topic), { topic, from, follow, signal });
    },
    // Not the id of the cluster, which is the same in all clusters that were started from one container image.
    async storedId() {
      const id = (await cluster.find(names.queues, { fresh: true }))?.id;
      // A server without ids of topics returns zeros.
      return id !== undefined && /[^0-]/.test(id) ? id : undefined;
    },
    queues: () => listQueues(cluster, names, births),
    deleteQueue: (topic, queue) => queues.delete({ topic, queue }),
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
  create: ({ address, namespace, service, options, system, log, limits, tls }) =>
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
      ...asExternal(options),
    }),
}) as Plugin<
  "broker",
  {
    readonly broker_retention: typeof RETENTION_FLAG;
    readonly broker_lease: { readonly type: "period"; readonly help: string };
  }
>;
