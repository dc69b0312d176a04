/**
 * The `postgres` broker. It stores events in tables, for all hosts that reach the database.
 *
 * @module
 */

import { DataLossCheck, type DataLossOptions } from "../../shared/data_loss.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { loadPostgres } from "../client/postgres.ts";
import { readPostgresAddress } from "../client/address.ts";
import { schemaOf } from "../client/tables_location.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { importApart } from "../../../runtime/base/system/async_context.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import type { DialTlsOptions, System } from "../../../runtime/base/system/platform.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { BROKER_ABILITIES } from "../../../runtime/broker/rules.ts";
import type { Broker, DeadLetters, QueueState, RetryPolicy } from "../../../runtime/broker/broker.ts";
import {
  checkLease,
  checkRetention,
  createBroker,
  deletedQueueRowOf,
  LEASE_FLAG,
  openBroker,
  type OpeningOptions,
  OrderedBatches,
  RETENTION_FLAG,
} from "../../../runtime/broker/create_broker.ts";
import type { TopicMessage } from "../../../runtime/broker/driver.ts";
import { readTopic } from "./history.ts";
import { postgresQueueRecords } from "./queue_records.ts";
import { postgresSchedule } from "./delayed_events.ts";
import { PostgresDeadLetters } from "./dead_letters.ts";
import { joinQueue } from "./consumer.ts";
import { BrokerSchema } from "./schema.ts";
import { BrokerDatabase, messageColumnsOf } from "./server.ts";
import { Sweeper } from "./sweeper.ts";
import { BATCH_ROWS, epochMsSql } from "./tables.ts";

/** The maximum size of a message body, in bytes. */
const MAX_MESSAGE_BYTES = 64 * 2 ** 20;
/** The maximum length of a queue's name, in characters. The name must fit into an index entry. */
const MAX_QUEUE_NAME_LENGTH = 400;

const APPEND_SQL = "SELECT muon_broker_append($1::text::jsonb, $2::text::json) AS receivers";
/**
 * An event has been due since its publication if it is unread, no longer waits for its key, or is in its first attempt.
 * `paused` is read through JSON, because a role that may not update the tables may lack that column.
 */
const LIST_QUEUES_SQL = `
SELECT q.topic, q.name AS queue, (begun.count + others.count)::float8 AS waiting, (to_jsonb(q) ->> 'paused')::bool AS paused,
  (SELECT count(*)::int FROM muon_broker_member WHERE queue = q.id AND until > now()) AS members,
  ${
  epochMsSql(`least(begun.due,
    (SELECT time FROM muon_broker_event WHERE topic = q.topic AND position = least(begun.min, others.min)))`)
} AS oldest
FROM muon_broker_queue q,
  LATERAL (SELECT count(*), min(position) FILTER (WHERE due < 'epoch' OR owner > 0 AND attempt = 1),
    min(due) FILTER (WHERE due BETWEEN 'epoch' AND now()) AS due FROM muon_broker_work WHERE queue = q.id) begun,
  LATERAL (SELECT count(*), min(position) FROM muon_broker_event WHERE topic = q.topic AND position > q.next) others
WHERE q.name IS NOT NULL ORDER BY q.topic, q.name`;

/** Options of {@link createPostgresBroker}. */
export interface PostgresBrokerOptions extends DataLossOptions, OpeningOptions {
  /**
   * The address of the database, as a URL that `psql` accepts.
   * @default {as `PGHOST` and the other variables of `psql` say}
   */
  readonly address?: string | undefined;
  /** The namespace. The broker's tables are then in the schema `muon_NAMESPACE`. @default {none} */
  readonly namespace?: string | undefined;
  /** The TLS certificates to use if the address names none. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /** Provides the clock, random numbers and the platform. */
  readonly system: Pick<System, "clock" | "random" | "platform">;
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /**
   * How long the events of a topic remain readable, in ms. Events that a queue has not handled yet are retained beyond
   * that time.
   *
   * @default {as stored with the topic, or 7 days}
   */
  readonly retention?: number | undefined;
  /** How long events stay reserved for a process that has frozen or died, in ms. @default {5000} */
  readonly lease?: number | undefined;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** Maximum size of a message, in bytes. @default {64 MiB} */
  readonly maxMessage?: number;
}

/** A broker that stores events in PostgreSQL. */
export interface PostgresBroker extends Broker {
  /** The dead letters of all processes that use this database. */
  readonly deadLetters: DeadLetters;
}

type OutgoingEvent = ReturnType<typeof messageColumnsOf> & {
  readonly topic: string;
  readonly relayed: string | undefined;
};

function outgoingEventOf({ topic, message, deduplicationId }: TopicMessage): OutgoingEvent {
  return { ...messageColumnsOf(message), topic, relayed: deduplicationId };
}

/**
 * Connects to PostgreSQL, and creates the broker's tables if they are missing.
 *
 * `publish` resolves when the event is committed. A queue receives every event since its first subscription. Events with
 * the same key are handled one after the other.
 *
 * @throws {MuonError} `unavailable` if the server cannot be reached. `failed_precondition` if the server refuses the
 *   login, or cannot serve as a broker.
 *
 * @example
 * ```ts
 * await using broker = await createPostgresBroker({ system, address: "postgres://shop@db/shop" });
 * await broker.subscribe("order.placed", ({ message }) => mail(message), { queue: "mailer" });
 * ```
 */
export async function createPostgresBroker(options: PostgresBrokerOptions): Promise<PostgresBroker> {
  checkOptionNames(options, {
    names: [
      "address",
      "namespace",
      "tls",
      "system",
      "log",
      "retention",
      "lease",
      "retry",
      "maxMessage",
      "acceptDataLoss",
      "dataRisks",
      "opensLater",
    ],
    of: "createPostgresBroker",
    takesMore: true,
  });
  const { system, namespace, tls, log = SILENT, retention, retry, maxMessage = MAX_MESSAGE_BYTES } = options;
  const { clock, platform } = system;
  const lease = checkLease(options.lease);
  if (retention !== undefined) checkRetention(retention);
  const schema = schemaOf(namespace);
  const postgresPackage = await loadPostgres();
  const address = await readPostgresAddress(options.address ?? "", {
    postgres: postgresPackage,
    platform,
    tls,
    schema,
    acceptDataLoss: options.acceptDataLoss,
  });
  const tables = new BrokerSchema({
    schema,
    servers: { postgres: postgresPackage, address, clock },
    log,
    dataLoss: new DataLossCheck("postgres-broker", options),
  });
  const brokerDatabase = new BrokerDatabase({
    postgres: postgresPackage,
    address,
    prepare: (session) => tables.prepare(session),
    clock,
    log,
  });
  const deadLetters = new PostgresDeadLetters(brokerDatabase);
  const sweeper = new Sweeper(brokerDatabase, { deadLetters, retention, clock, log });

  async function open(): Promise<void> {
    await deadLetters.count();
    if (!clock.savesStatements) return;
    // Open the connection for notifications early, while the store is being checked. Ignore a failure, because a
    // subscription reports it later.
    brokerDatabase.consumerClient.run(async (session) =>
      session.pooled || await brokerDatabase.listen(session)
    )
      .catch(() => {});
  }

  const outgoingBatches = new OrderedBatches<OutgoingEvent, number>({
    platform,
    most: BATCH_ROWS,
    sizeOf: ({ key, header, body }) => (key?.length ?? 0) + header.length + body.length,
    async send(events) {
      const topics = [...new Set(events.map(({ topic }) => topic))];
      await Promise.all(topics.map((topic) => sweeper.retain(topic, "publisher")));
      // Drop the copies within the batch here, because the server finds only those of earlier batches.
      const relayedIds = new Set<string>();
      const distinctEvents = events.filter(({ relayed }) =>
        relayed === undefined || !relayedIds.has(relayed) && relayedIds.add(relayed)
      );
      const eventsJson = JSON.stringify(
        distinctEvents.map((event) => ({ ...event, topic: topics.indexOf(event.topic) + 1 })),
      );
      const rows = await brokerDatabase.publisher.run((session) => {
        const pendingAppend = session.prepared<{ receivers: number }>(APPEND_SQL, [
          JSON.stringify(topics),
          eventsJson,
        ]);
        brokerDatabase.announce(session, topics);
        return pendingAppend;
      }, { writes: true, sends: eventsJson.length });
      return ({ topic }) => rows[topics.indexOf(topic)]!.receivers;
    },
  });

  const broker = createBroker({
    name: "postgres",
    open,
    can: BROKER_ABILITIES.postgres!,
    namespace,
    address: `${address.servers.map(({ text }) => text).join()}/${address.database ?? ""}`,
    letters: deadLetters,
    schedule: postgresSchedule(brokerDatabase, system),
    checkTopic(topic) {
      if (!topic.isWellFormed()) {
        throw new TypeError(`The topic ${JSON.stringify(topic)} is no valid Unicode`);
      }
    },
    publish: (topic, message, { signal, deduplicationId }) =>
      untilAborted(outgoingBatches.add(outgoingEventOf({ topic, message, deduplicationId }), signal), signal),
    publishAll(messages, { signal }) {
      const events = messages.map(outgoingEventOf);
      return untilAborted(Promise.all(events.map((event) => outgoingBatches.add(event, signal))), signal);
    },

    async join(topic, join) {
      const { queue = "" } = join;
      if (queue.length > MAX_QUEUE_NAME_LENGTH || queue.includes("\0")) {
        throw new TypeError(
          `The name of a queue must have at most ${MAX_QUEUE_NAME_LENGTH} characters, and no U+0000`,
        );
      }
      await sweeper.retain(topic, "subscriber");
      const onDeadLetters = (count: number): void => void (deadLetters.size += count);
      return await joinQueue(brokerDatabase, { ...join, topic, lease, system, log, onDeadLetters });
    },

    storedId: async () =>
      (await brokerDatabase.query<{ origin: string }>("SELECT origin FROM muon_broker"))[0]?.origin,
    read: (topic, read) => readTopic(brokerDatabase, topic, read),
    queues: async () =>
      (await brokerDatabase.query<QueueState>(LIST_QUEUES_SQL)).map(({ paused, ...row }) => ({
        ...row,
        oldest: row.oldest ?? undefined,
        ...paused && { paused },
      })),
    async controlQueue(topic, queue) {
      const { controlPostgresQueue } = await importApart(() => import("./queue_control.ts"));
      return await controlPostgresQueue(brokerDatabase, { topic, queue });
    },
    async deleteQueue(topic, queue) {
      await brokerDatabase.query(
        `WITH recorded AS (INSERT INTO muon_broker_topic(name) VALUES ($3) ON CONFLICT DO NOTHING)
        DELETE FROM muon_broker_queue WHERE topic = $1 AND name = $2`,
        [topic, queue, deletedQueueRowOf(topic)],
      );
    },
    ...postgresQueueRecords(brokerDatabase),

    async [Symbol.asyncDispose]() {
      sweeper[Symbol.dispose]();
      await brokerDatabase[Symbol.asyncDispose]();
    },
  }, {
    system,
    log,
    retry,
    limits: { maxMessage: Math.min(maxMessage, MAX_MESSAGE_BYTES) },
  });
  return await openBroker(broker as PostgresBroker, options);
}

/** The plugin for `--broker postgres`. The address is a URL that `psql` accepts. */
export default definePlugin({
  kind: "broker",
  name: "postgres",
  namespaces: true,
  flags: { broker_retention: RETENTION_FLAG, broker_lease: LEASE_FLAG },
  create: (
    { address, namespace, options, acceptDataLoss, dataRisks, opensLater, system, log, limits, tls },
  ) =>
    createPostgresBroker({
      address,
      namespace,
      tls,
      system,
      log,
      maxMessage: limits.maxMessage,
      retention: options.broker_retention,
      lease: options.broker_lease,
      acceptDataLoss,
      dataRisks,
      opensLater,
    }),
}) as Plugin<
  "broker",
  { readonly broker_retention: typeof RETENTION_FLAG; readonly broker_lease: typeof LEASE_FLAG }
>;

// Declaration files need these names for inferred types.
export type { DataLossOptions } from "../../shared/data_loss.ts";
export type { OpeningOptions } from "../../../runtime/broker/create_broker.ts";
