/**
 * The `jetstream` broker. A NATS server with JetStream stores the events.
 *
 * @module
 */

import { BROKER_ABILITIES } from "../../../../runtime/broker/rules.ts";
import {
  type Broker,
  type DeadLetters,
  type ExternalState,
  type Message,
  type ReadFrom,
  RefusedMessage,
  type RetryPolicy,
} from "../../../../runtime/broker/broker.ts";
import {
  type BrokerContext,
  checkLease,
  checkRetention,
  checkSequencePosition,
  createBroker,
  LEASE_FLAG,
  openBroker,
  type OpeningOptions,
  RETENTION_FLAG,
} from "../../../../runtime/broker/create_broker.ts";
import type { QueueDriver } from "../../../../runtime/broker/driver.ts";
import { DataLossCheck, type DataLossOptions } from "../../../shared/data_loss.ts";
import { timeToSend } from "../../../../runtime/base/system/silence.ts";
import { isPattern } from "../../../../runtime/base/model/definition.ts";
import { messageOf, MuonError } from "../../../../runtime/base/model/errors.ts";
import { definePlugin, type Plugin } from "../../../../runtime/plugin/plugin.ts";
import { importApart } from "../../../../runtime/base/system/async_context.ts";
import { sleep } from "../../../../runtime/base/system/clock.ts";
import { type Logger, SILENT } from "../../../../runtime/base/log/log.ts";
import { checkOptionNames } from "../../../../runtime/base/util/unknown_options.ts";
import { JETSTREAM_CODES, JetStreamApi } from "../../client/jetstream.ts";
import { createNats, type Nats } from "../../client/nats.ts";
import { checkSize, checkSubject, type OutgoingNatsMessage, writeMessage } from "../message.ts";
import { jetStreamSchedule } from "./delayed_events.ts";
import { JetStreamDeadLetters } from "./dead_letters.ts";
import { JetStreamSubscriber } from "./member.ts";
import { EventMetadataStore } from "./event_metadata.ts";
import {
  type ConsumerLocation,
  consumerLocationOf,
  deleteConsumers,
  deletedQueueSubjectOf,
  firstQueueSubjectOf,
  firstQueueTimeOf,
  isFirstQueue,
  listQueueStates,
} from "./queues.ts";
import { utf8 } from "../../../../runtime/base/util/bytes.ts";
import { readStream, storedTimeOf } from "./read.ts";
import { StreamSettingsChecker } from "./settings.ts";
import { readStored, readStoredExternal } from "./stored_message.ts";
import {
  checkStreamFormat,
  createJetStream,
  encodeJetStreamName,
  hasJetStreamCode,
  isRefusal,
  isTooLarge,
  type JetStream,
  MAX_JETSTREAM_NAME_LENGTH,
  NANOS_PER_MS,
  storedIdOf,
  Streams,
} from "./streams.ts";

/** How long `publish` waits for the response of the server before it sends the event again, in ms. */
const PUBLISH_RESPONSE_TIMEOUT = 2_000;
/** How long `publish` keeps retrying while the server is unreachable, in ms. */
const PUBLISH_RETRY_TIMEOUT = 10_000;
/** The delay before `publish` tries again, in ms. */
const PUBLISH_RETRY_DELAY = 100;
/** How often a read-only follower checks whether the topic's missing stream has been created, in ms. */
const STREAM_POLL_INTERVAL = 500;
/** The size of the header that carries a message's id, not counting the id itself, in bytes. */
const ID_HEADER_BYTES = 27;

/** Options of {@link createJetStreamBroker}. */
export interface JetStreamBrokerOptions extends DataLossOptions, OpeningOptions {
  /** The NATS connection. The broker disposes it. */
  readonly nats: Nats;
  /** A namespace that separates this broker's topics from the topics of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Provides the clock, random numbers, and a callback at the end of the current tick of the event loop. */
  readonly system: BrokerContext["system"];
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /** How long the events of a new topic are kept, in ms. @default {7 days} */
  readonly retention?: number | undefined;
  /** How many servers of a cluster store the events of a new topic. @default {3, if it has as many} */
  readonly replicas?: number | undefined;
  /**
   * How long an event stays reserved for a process that has stopped responding, in ms.
   * @default {as its queue has it, or 5000}
   */
  readonly lease?: number | undefined;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
  /** @internal Set if all topics of this broker are external. @default {they are not} */
  readonly external?: ExternalState | undefined;
}

/** A broker whose server stores the events. */
export interface JetStreamBroker extends Broker {
  /** The dead letters of all processes that use the server. */
  readonly deadLetters: DeadLetters & {
    /**
     * Counts the dead letters on the server, and updates `size`. Without this call, `size` is the number from when this
     * process last read or changed the dead letters.
     */
    count(): Promise<void>;
  };
}

/**
 * Creates a broker on NATS JetStream. `publish` resolves when the server has stored the event. A queue receives every
 * event since its first subscription, including events that are published while none of its consumers is running.
 *
 * The NATS subject is the topic, so that events from Go Micro services and other NATS clients are stored too. If a
 * stream already has the subject, the broker uses that stream. Otherwise it creates a stream for the topic.
 *
 * @throws {StartError} If the server has no JetStream.
 *
 * @example The module's default export opens the connection, and calls this function.
 * ```ts
 * import jetStream from "@muon/muon/broker/jetstream";
 *
 * await using mesh = await connect({ broker: jetStream({ address: "10.0.0.2:4222" }) });
 * ```
 */
export async function createJetStreamBroker(options: JetStreamBrokerOptions): Promise<JetStreamBroker> {
  checkOptionNames(options, {
    names: [
      "nats",
      "namespace",
      "system",
      "log",
      "retention",
      "replicas",
      "lease",
      "retry",
      "acceptDataLoss",
      "dataRisks",
      "opensLater",
      "external",
    ],
    of: "createJetStreamBroker",
    takesMore: true,
  });
  try {
    const isExternal = options.external !== undefined;
    const jetstream = await createJetStream(options.nats, options.namespace, { isExternal });
    const driver = createJetStreamDriver(jetstream, options);
    const { letters: deadLetters } = driver;
    const broker = createBroker(driver, options);
    Object.assign(broker.deadLetters!, {
      count: deadLetters.count.bind(deadLetters),
      add: deadLetters.add.bind(deadLetters),
    });
    return await openBroker(broker as JetStreamBroker, options);
  } catch (error) {
    await options.nats[Symbol.asyncDispose]();
    throw error;
  }
}

function createJetStreamDriver(
  jetstream: JetStream,
  options: JetStreamBrokerOptions,
): QueueDriver & { readonly letters: JetStreamDeadLetters } {
  const { nats, system: { clock }, log = SILENT, retention, replicas, lease } = options;
  const { prefix, isExternal } = jetstream.layout;
  checkLease(lease);
  if (retention !== undefined) checkRetention(retention);
  const api = new JetStreamApi(nats, { clock, log });
  const dataLoss = new DataLossCheck("jetstream-broker", options);
  const streams = new Streams(jetstream, api, { retention, replicas, dataLoss, log });
  const metadataStore = new EventMetadataStore({ nats, jetstream, streams, log });
  const deadLetters = new JetStreamDeadLetters({
    nats,
    api,
    jetstream,
    streams,
    metadataStore,
    clock,
  });
  const settingsChecker = new StreamSettingsChecker(jetstream, clock);
  /** A unique prefix for message ids. With an id, the server stores a message only once even if it is sent twice. */
  let messageIdPrefix = "";
  let publishedCount = 0;
  let isClosed = false;

  async function publish(
    topic: string,
    { data, headers, size = data.length, id, signal }:
      & Pick<OutgoingNatsMessage, "data">
      & Partial<OutgoingNatsMessage>
      & {
        readonly id: string;
        readonly signal?: AbortSignal | undefined;
      },
  ): Promise<void> {
    checkSize(topic, size + ID_HEADER_BYTES + id.length, nats.connection);
    const timeout = PUBLISH_RESPONSE_TIMEOUT + timeToSend(data.length);
    for (
      const deadline = clock.now() + PUBLISH_RETRY_TIMEOUT;;
      await sleep(clock, PUBLISH_RETRY_DELAY, { signal })
    ) {
      try {
        await streams.of(topic);
        return void await jetstream.client.publish(prefix + topic, data, {
          msgID: id,
          timeout,
          ...headers && { headers },
        });
      } catch (error) {
        signal?.throwIfAborted();
        if (isTooLarge(error)) {
          throw new RefusedMessage(`the stream of "${topic}" refuses the message: ${messageOf(error)}`, {
            cause: error,
          });
        }
        if (hasJetStreamCode(error, JETSTREAM_CODES.accountFull)) throw api.explain("store the event", error);
        if (/maximum (bytes|messages) exceeded/.test(messageOf(error))) {
          throw api.error("full", `the stream of "${topic}" is full: ${messageOf(error)}`, error);
        }
        if (isClosed || isRefusal(error) || clock.now() >= deadline) {
          throw nats.error("store the event", error);
        }
        // Look up the stream again at the next attempt. The stream may have been deleted, and then nothing on the
        // server listens to the topic's subject.
        streams.forget(topic);
      }
    }
  }

  /** @throws {MuonError} `out_of_range`, if events after the requested position or time were already deleted. */
  async function checkEventsRetained(
    stream: string,
    topic: string,
    from: ReadFrom | undefined,
  ): Promise<void> {
    if (typeof from !== "object") return;
    const { state, config } = await jetstream.manager.streams.info(stream);
    const retentionMs = config.max_age > 0 ? config.max_age / NANOS_PER_MS : Infinity;
    const wereEventsDeleted = "after" in from
      ? Number(from.after) + 1 < state.first_seq
      : state.first_seq > 1 && new Date(from.time).getTime() < clock.wall() - retentionMs;
    if (!wereEventsDeleted) return;
    throw new MuonError(
      "out_of_range",
      `Events of "${topic}" were deleted: the stream "${stream}" begins at position ${state.first_seq}; begin with ` +
        '{ from: "first" }',
      { id: "muon.broker" },
    );
  }

  const throwAsFailureOf = (action: string) => (error: unknown): never => {
    throw nats.error(action, error);
  };

  async function locationOf(topic: string, queue: string): Promise<ConsumerLocation> {
    return consumerLocationOf(await streams.of(topic), {
      subject: prefix + topic,
      queue,
      isExact: isExternal,
    });
  }

  async function deleteQueue(topic: string, queue: string): Promise<void> {
    await deleteConsumers(jetstream, await locationOf(topic, queue));
    await writeNote(deletedQueueSubjectOf(topic), "");
  }

  /** Stores a note about a topic's queues, unless the account lacks the stream of event metadata. */
  async function writeNote(subject: string, note: string): Promise<void> {
    await streams.send(jetstream.layout.eventMetadata, { subject, data: utf8(note) }).catch((error) => {
      if (!isRefusal(error)) throw error;
    });
  }

  return {
    name: "jetstream",
    can: isExternal ? { ...BROKER_ABILITIES.jetstream!, schedule: false } : BROKER_ABILITIES.jetstream!,
    namespace: options.namespace,
    address: nats.servers,
    async open() {
      await jetstream.open();
      await checkStreamFormat(jetstream, nats);
      messageIdPrefix = nats.createInbox();
    },
    checkTopic(topic) {
      checkSubject(topic);
      checkNameLength(prefix + topic);
    },
    letters: deadLetters,
    ...!isExternal && { schedule: jetStreamSchedule({ nats, api, jetstream, streams, clock, publish }) },

    async publish(topic, message, { signal, deduplicationId }) {
      const outgoingMessage = writeMessage(topic, message, { nats, isExternal });
      await publish(topic, {
        ...outgoingMessage,
        id: outgoingMessage.headers?.get("Nats-Msg-Id") || deduplicationId ||
          `${messageIdPrefix}.${++publishedCount}`,
        signal,
      });
      return 1;
    },

    async join(topic, { queue, from }) {
      checkSequencePosition(from, "jetstream");
      checkNameLength(prefix + topic, queue ?? messageIdPrefix);
      checkPattern(topic);
      if (isExternal && queue !== undefined) checkConsumerName(queue);
      await dataLoss.check({ settings: await settingsChecker.warnings() });
      return await JetStreamSubscriber.join({
        nats,
        jetstream,
        streams,
        metadataStore,
        deadLetters,
        api,
        settings: settingsChecker,
        topic,
        queue,
        from,
        lease,
        clock,
        log,
      });
    },

    async *read(topic, options) {
      checkSequencePosition(options.from, "jetstream");
      const { follow, signal } = options;
      streams.forget(topic);
      // Create a missing stream only for a program that follows the topic, because it needs a stream to get the events
      // of other clients. A reader that only inspects must not create one, because a stream responds to the requests on
      // its subject.
      let stream = await (follow && !options.inspectOnly ? streams.of(topic) : streams.find(topic));
      const startPosition = stream === undefined ? "first" : options.from ?? "first";
      while (stream === undefined && follow && !signal.aborted) {
        await sleep(clock, STREAM_POLL_INTERVAL, { signal }).catch(() => {});
        if (!signal.aborted) stream = await streams.find(topic);
      }
      if (stream === undefined) return;
      await checkEventsRetained(stream, topic, startPosition);
      for await (
        const storedMessage of readStream({ nats, api, jetstream }, stream, {
          ...options,
          from: startPosition,
          subject: prefix + topic,
        })
      ) {
        const position = `${storedMessage.seq}`;
        const id = `${stream}:${position}`;
        let message: Message;
        try {
          ({ message } = (isExternal ? readStoredExternal : readStored)(
            storedMessage,
            id,
            storedMessage.timestampNanos,
          ));
        } catch (error) {
          if (!options.inspectOnly) throw error;
          message = { id, header: {}, body: storedMessage.data };
        }
        yield { position, time: storedTimeOf(storedMessage), message };
      }
    },

    storedId: () => storedIdOf(jetstream, streams).catch(throwAsFailureOf("read the stream of dead letters")),
    queues: () => listQueueStates(jetstream).catch(throwAsFailureOf("list the queues")),
    deleteQueue: (topic, queue) => deleteQueue(topic, queue).catch(throwAsFailureOf("delete the queue")),
    async controlQueue(topic, queue) {
      checkNameLength(prefix + topic, queue);
      const { controlJetStreamQueue } = await importApart(() => import("./queue_control.ts"));
      try {
        if (await streams.find(topic) === undefined) return undefined;
        return await controlJetStreamQueue(jetstream, { ...await locationOf(topic, queue), nats });
      } catch (error) {
        throw nats.error("find the queue", error);
      }
    },
    firstQueues: isExternal ? undefined : {
      async isFirst(topic, queue) {
        checkNameLength(prefix + topic, queue);
        return await locationOf(topic, queue).then((location) => isFirstQueue(jetstream, topic, location))
          .catch(throwAsFailureOf("subscribe"));
      },
      timeOf: (topic) => firstQueueTimeOf(jetstream, topic).catch(throwAsFailureOf("subscribe")),
      // Create the stream of redeliveries first. An account may be limited to a few streams, and a queue works without
      // the note, but not without that stream.
      record: (topic, time) =>
        streams.ensureInternalStream(jetstream.layout.redelivery)
          .then(() => writeNote(firstQueueSubjectOf(topic), `${time}`))
          .catch(throwAsFailureOf("subscribe")),
    },

    async [Symbol.asyncDispose]() {
      isClosed = true;
      await nats[Symbol.asyncDispose]();
    },
  };
}

/**
 * @throws {TypeError} If the encoded topic is too long for a stream name, or topic and queue are too long for a
 *   consumer name.
 */
function checkNameLength(topic: string, queue?: string): void {
  // Skip the encoding for short names, which are the common case and cannot exceed the limit.
  if (topic.length + (queue?.length ?? 0) < MAX_JETSTREAM_NAME_LENGTH / 10) return;
  const { length } = queue === undefined
    ? encodeJetStreamName(topic)
    : `${encodeJetStreamName(topic)}+${encodeJetStreamName(queue)}`;
  if (length <= MAX_JETSTREAM_NAME_LENGTH) return;
  throw new TypeError(
    `On JetStream, topic and queue together may have ${MAX_JETSTREAM_NAME_LENGTH} characters, where each byte but a letter, digit, dot ` +
      `or hyphen counts as three: "${topic}" has ${length}`,
  );
}

/** @throws {MuonError} `unimplemented`, if the topic has a wildcard that NATS would treat as a literal character. */
function checkPattern(topic: string): void {
  if (!isPattern(topic.replace(/(^|\.)>$/, "").split(".").filter((part) => part !== "*").join("."))) return;
  throw new MuonError(
    "unimplemented",
    `the jetstream broker would never deliver an event to the pattern "${topic}": write "*" for one part between dots, ` +
      'and ">" for all further parts',
    { id: "muon.broker" },
  );
}

/** @throws {TypeError} If JetStream does not allow the queue's name as a consumer name. */
function checkConsumerName(queue: string): void {
  if (/^[^\s.*>/\\]+$/.test(queue)) return;
  throw new TypeError(
    `On an external topic, a queue is the name of a consumer, which has no white space and none of . * > / \\: current value is "${queue}"`,
  );
}

const FLAGS = {
  broker_retention: RETENTION_FLAG,
  broker_lease: LEASE_FLAG,
  jetstream_replicas: {
    type: "number",
    default: 0,
    help: "How many servers of a cluster store the events of a new topic; 0: three, if it has as many",
  },
} as const;

/** The plugin for `--broker jetstream`. The address is that of the NATS server. */
export default definePlugin({
  kind: "broker",
  name: "jetstream",
  namespaces: true,
  flags: FLAGS,
  create: async ({ address, namespace, system, log, tls, options, acceptDataLoss, external, opensLater }) =>
    await createJetStreamBroker({
      nats: createNats({ address, clock: system.clock, platform: system.platform, log, tls }),
      namespace,
      system,
      log,
      retention: options.broker_retention,
      lease: options.broker_lease,
      replicas: options.jetstream_replicas || undefined,
      acceptDataLoss,
      opensLater,
      external,
    }),
}) as Plugin<"broker", typeof FLAGS>;

// Declaration files need these names for inferred types.
export type { Nats } from "../../client/nats.ts";
export type { BrokerContext } from "../../../../runtime/broker/create_broker.ts";
export type { DataLossOptions } from "../../../shared/data_loss.ts";
export type { OpeningOptions } from "../../../../runtime/broker/create_broker.ts";
