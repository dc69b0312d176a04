/**
 * The `jetstream` broker. A NATS server with JetStream stores the events.
 *
 * @module
 */

import { BROKER_ABILITIES } from "../../../../runtime/broker/abilities.ts";
import {
  type Broker,
  type DeadLetter,
  type DeadLetters,
  type Message,
  type ReadFrom,
  RefusedMessage,
  type RetryPolicy,
} from "../../../../runtime/broker/broker.ts";
import { type BrokerContext, createBroker } from "../../../../runtime/broker/create_broker.ts";
import type { QueueDriver } from "../../../../runtime/broker/driver.ts";
import { checkLease, LEASE_FLAG } from "../../../../runtime/broker/member.ts";
import { checkSequence } from "../../../../runtime/broker/position.ts";
import { checkRetention, RETENTION_FLAG } from "../../../../runtime/broker/retention.ts";
import { asExternal, externalIn, onlyLooks } from "../../../../runtime/broker/routes.ts";
import { timeToSend } from "../../../../runtime/engine_support/silence.ts";
import { isPattern } from "../../../../runtime/model/definition.ts";
import { messageOf, MuonError } from "../../../../runtime/model/errors.ts";
import { definePlugin, type Plugin } from "../../../../runtime/plugin/plugin.ts";
import { sleep } from "../../../../runtime/system/clock.ts";
import { type Logger, SILENT } from "../../../../runtime/system/log.ts";
import { warnOfNames } from "../../../../runtime/util/unknown_options.ts";
import { CODES, JetStreamApi } from "../../client/jetstream.ts";
import { connectNats, type Nats } from "../../client/nats.ts";
import { checkSize, checkSubject, type Outgoing, writeMessage } from "../message.ts";
import { jetStreamSchedule } from "./later.ts";
import { JetStreamLetters, type LetterSource } from "./letters.ts";
import { JetStreamMember } from "./member.ts";
import { Notes } from "./notes.ts";
import { deleteConsumers, placeOf, queuesOf } from "./queues.ts";
import { readStream, timeOf } from "./read.ts";
import { StreamSettings } from "./settings.ts";
import { readStored, readStoredExternal } from "./stored_message.ts";
import {
  checkStreams,
  isCode,
  isRefusal,
  isTooLarge,
  type JetStream,
  MAX_NAME,
  nameOf,
  NANOS,
  openJetStream,
  storedIdOf,
  Streams,
} from "./streams.ts";

/** How long `publish` waits for the response of the server before it sends the event again, in ms. */
const RESPONSE = 2_000;
/** How long `publish` tries to reach the server, in ms. */
const PATIENCE = 10_000;
/** Pause before the next attempt, in ms. */
const PAUSE = 100;
/** How often a person who follows a topic without a stream looks for that stream, in ms. */
const LOOK = 500;
/** Bytes of the header with a message's id, without the id. */
const ID_HEADER = 27;

/** Options of {@link createJetStreamBroker}. */
export interface JetStreamBrokerOptions {
  /** The connection. The broker disposes it. */
  readonly nats: Nats;
  /** Keeps its topics apart from those of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Clock, random numbers, and the end of the turn. */
  readonly system: BrokerContext["system"];
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /** How long the events of a new topic are kept, in ms. @default {7 days} */
  readonly retention?: number | undefined;
  /** How many servers of a cluster store the events of a new topic. @default {3, if it has as many} */
  readonly replicas?: number | undefined;
  /** How long an event stays with a process that does not respond, in ms. @default {as its queue has it, or 5000} */
  readonly lease?: number | undefined;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
}

/** A broker whose server stores the events. */
export interface JetStreamBroker extends Broker {
  /** The dead letters of all processes that use the server. */
  readonly deadLetters: DeadLetters & {
    /** Counts the letters on the server. Otherwise `size` is their number when this process last read or changed them. */
    count(): Promise<void>;
    /** @deprecated Subscriptions store their dead letters themselves. */
    add(letter: Omit<DeadLetter, "time">, source: LetterSource): Promise<void>;
  };
}

/**
 * Creates a broker on NATS JetStream. `publish` resolves when the server has stored the event. A queue receives every
 * event since its first subscription, also those that are published while none of its members runs.
 *
 * The subject is the topic, so that events of Go Micro's services and other clients of NATS are stored, too. If a stream
 * already has the subject, the broker uses it. Otherwise it creates one for the topic.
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
  warnOfNames(options, {
    names: ["nats", "namespace", "system", "log", "retention", "replicas", "lease", "retry"],
    of: "createJetStreamBroker",
    takesMore: true,
  });
  try {
    const isExternal = externalIn(options) !== undefined;
    const jetstream = await openJetStream(options.nats, options.namespace, { isExternal });
    await checkStreams(jetstream, options.nats);
    const driver = jetStreamDriver(jetstream, options);
    const { letters } = driver;
    const broker = createBroker(driver, options);
    Object.assign(broker.deadLetters!, {
      count: letters.count.bind(letters),
      add: letters.add.bind(letters),
    });
    return broker as JetStreamBroker;
  } catch (error) {
    await options.nats[Symbol.asyncDispose]();
    throw error;
  }
}

function jetStreamDriver(
  jetstream: JetStream,
  options: JetStreamBrokerOptions,
): QueueDriver & { readonly letters: JetStreamLetters } {
  const { nats, system: { clock }, log = SILENT, retention, replicas, lease } = options;
  const { prefix, isExternal } = jetstream.layout;
  checkLease(lease);
  if (retention !== undefined) checkRetention(retention);
  const api = new JetStreamApi(nats, { clock, log });
  const streams = new Streams(jetstream, api, { retention, replicas, log });
  const notes = new Notes({ nats, jetstream, streams, log });
  const letters = new JetStreamLetters({ nats, api, jetstream, streams, notes, clock });
  const settings = new StreamSettings(jetstream, clock);
  /** Ids for the server, which stores a message once if it is sent twice. */
  const ids = nats.createInbox();
  let published = 0;
  let closed = false;

  async function publish(
    topic: string,
    { data, headers, size = data.length, id, signal }: Pick<Outgoing, "data"> & Partial<Outgoing> & {
      readonly id: string;
      readonly signal?: AbortSignal | undefined;
    },
  ): Promise<void> {
    checkSize(topic, size + ID_HEADER + id.length, nats.connection);
    const timeout = RESPONSE + timeToSend(data.length);
    for (const deadline = clock.now() + PATIENCE;; await sleep(clock, PAUSE, { signal })) {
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
        if (isCode(error, CODES.accountFull)) throw api.explain("store the event", error);
        if (/maximum (bytes|messages) exceeded/.test(messageOf(error))) {
          throw api.error("full", `the stream of "${topic}" is full: ${messageOf(error)}`, error);
        }
        if (closed || isRefusal(error) || clock.now() >= deadline) throw nats.error("store the event", error);
        // Without its stream, a topic has no subscriber on the server.
        streams.forget(topic);
      }
    }
  }

  /** @throws {MuonError} `out_of_range`, if events after the requested position or time were already deleted. */
  async function checkStored(stream: string, topic: string, from: ReadFrom | undefined): Promise<void> {
    if (typeof from !== "object") return;
    const { state, config } = await jetstream.manager.streams.info(stream);
    const kept = config.max_age > 0 ? config.max_age / NANOS : Infinity;
    const deleted = "after" in from
      ? Number(from.after) + 1 < state.first_seq
      : state.first_seq > 1 && new Date(from.time).getTime() < clock.wall() - kept;
    if (!deleted) return;
    throw new MuonError(
      "out_of_range",
      `Events of "${topic}" were deleted: the stream "${stream}" begins at position ${state.first_seq}; begin with ` +
        '{ from: "first" }',
      { id: "muon.broker" },
    );
  }

  const failing = (doing: string) => (error: unknown): never => {
    throw nats.error(doing, error);
  };

  return {
    name: "jetstream",
    can: isExternal ? { ...BROKER_ABILITIES.jetstream!, schedule: false } : BROKER_ABILITIES.jetstream!,
    namespace: options.namespace,
    address: nats.servers,
    checkTopic(topic) {
      checkSubject(topic);
      checkLength(prefix + topic);
    },
    letters,
    ...!isExternal && { schedule: jetStreamSchedule({ nats, api, jetstream, streams, clock, publish }) },

    async publish(topic, message, { signal }) {
      const outgoing = writeMessage(topic, message, { nats, isExternal });
      await publish(topic, {
        ...outgoing,
        id: outgoing.headers?.get("Nats-Msg-Id") || `${ids}.${++published}`,
        signal,
      });
      return 1;
    },

    join(topic, { queue, from }) {
      checkSequence(from, "jetstream");
      checkLength(prefix + topic, queue ?? ids);
      checkPattern(topic);
      if (isExternal && queue !== undefined) checkConsumerName(queue);
      return JetStreamMember.join({
        nats,
        jetstream,
        streams,
        notes,
        letters,
        api,
        settings,
        topic,
        queue,
        from,
        lease,
        clock,
        log,
      });
    },

    async *read(topic, options) {
      checkSequence(options.from, "jetstream");
      const { follow, signal } = options;
      streams.forget(topic);
      // A stream for a subject answers its requests. A program that follows needs one for the events of other clients.
      let stream = await (follow && !onlyLooks(options) ? streams.of(topic) : streams.find(topic));
      const from = stream === undefined ? "first" : options.from ?? "first";
      while (stream === undefined && follow && !signal.aborted) {
        await sleep(clock, LOOK, { signal }).catch(() => {});
        if (!signal.aborted) stream = await streams.find(topic);
      }
      if (stream === undefined) return;
      await checkStored(stream, topic, from);
      for await (
        const stored of readStream({ nats, api, jetstream }, stream, {
          ...options,
          from,
          subject: prefix + topic,
        })
      ) {
        const position = `${stored.seq}`;
        const id = `${stream}:${position}`;
        let message: Message;
        try {
          ({ message } = (isExternal ? readStoredExternal : readStored)(stored, id, stored.timestampNanos));
        } catch (error) {
          if (!onlyLooks(options)) throw error;
          message = { id, header: {}, body: stored.data };
        }
        yield { position, time: timeOf(stored), message };
      }
    },

    storedId: () => storedIdOf(jetstream, streams).catch(failing("read the stream of dead letters")),
    queues: () => queuesOf(jetstream).catch(failing("list the queues")),
    deleteQueue: (topic, queue) =>
      streams.of(topic).then((stream) =>
        deleteConsumers(jetstream, placeOf(stream, { subject: prefix + topic, queue, isExact: isExternal }))
      )
        .catch(failing("delete the queue")),

    async [Symbol.asyncDispose]() {
      closed = true;
      await nats[Symbol.asyncDispose]();
    },
  };
}

/** @throws {TypeError} If the names are too long for a stream, or for a queue's consumer. */
function checkLength(topic: string, queue?: string): void {
  // Most names are short, and need not be encoded.
  if (topic.length + (queue?.length ?? 0) < MAX_NAME / 10) return;
  const { length } = queue === undefined ? nameOf(topic) : `${nameOf(topic)}+${nameOf(queue)}`;
  if (length <= MAX_NAME) return;
  throw new TypeError(
    `On JetStream, topic and queue together may have ${MAX_NAME} characters, where each byte but a letter, digit, dot ` +
      `or hyphen counts as three: "${topic}" has ${length}`,
  );
}

/** @throws {MuonError} `unimplemented`, for a pattern that NATS would take literally. */
function checkPattern(topic: string): void {
  if (!isPattern(topic.replace(/(^|\.)>$/, "").split(".").filter((part) => part !== "*").join("."))) return;
  throw new MuonError(
    "unimplemented",
    `the jetstream broker would never deliver an event to the pattern "${topic}": write "*" for one part between dots, ` +
      'and ">" for all further parts',
    { id: "muon.broker" },
  );
}

/** @throws {TypeError} If no consumer can have this name. */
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
  create: async ({ address, namespace, system, log, tls, options }) =>
    await createJetStreamBroker({
      nats: await connectNats({ address, clock: system.clock, platform: system.platform, log, tls }),
      namespace,
      system,
      log,
      retention: options.broker_retention,
      lease: options.broker_lease,
      replicas: options.jetstream_replicas || undefined,
      ...asExternal(options),
    }),
}) as Plugin<"broker", typeof FLAGS>;

// Declaration files need these names for inferred types.
export type { Nats } from "../../client/nats.ts";
export type { BrokerContext } from "../../../../runtime/broker/create_broker.ts";
