/**
 * The `jetstream` broker. A NATS server with JetStream stores the events.
 *
 * @module
 */

import { checkTopicName } from "../../model/definition.ts";
import { MuonError } from "../../model/errors.ts";
import { definePlugin } from "../../plugin/plugin.ts";
import { sleep } from "../../system/clock.ts";
import { type Logger, SILENT } from "../../system/log.ts";
import type { System } from "../../system/platform.ts";
import { connectNats, type Nats } from "../../engine/nats.ts";
import { BROKER_ABILITIES } from "../abilities.ts";
import type {
  Broker,
  Delivery,
  DeliveryResult,
  Message,
  ReadOptions,
  Receipt,
  RetryPolicy,
  StoredMessage,
  SubscribeOptions,
  Subscription,
} from "../broker.ts";
import { checkSequence } from "../position.ts";
import { checkSubscribe, STORED_RETRY } from "../delivery_policy.ts";
import { DISK_RETENTION, RETENTION_FLAG } from "../retention.ts";
import { checkSize, checkSubject } from "../nats/message.ts";
import { JetStreamDeadLetters } from "./dead_letters.ts";
import { readStream, timeOf } from "./read.ts";
import { encodeStored, readStored } from "./stored_message.ts";
import { checkStreams, type JetStream, openJetStream, Streams } from "./streams.ts";
import { JetStreamSubscription } from "./subscription.ts";

/** Default of `lease`, in ms. */
const LEASE = 5_000;
/** How long `publish` waits for the response of the server before it sends the event again, in ms. */
const RESPONSE = 2_000;
/** How long `publish` tries to reach the server, in ms. */
const PATIENCE = 10_000;
/** Pause before the next attempt, in ms. */
const PAUSE = 100;

/** Options of {@link createJetStreamBroker}. */
export interface JetStreamBrokerOptions {
  /** The connection. The broker disposes it. */
  readonly nats: Nats;
  /** Clock and random numbers. */
  readonly system: Pick<System, "clock" | "random">;
  /** Logs each dead letter, and errors of the server. @default {SILENT} */
  readonly log?: Logger;
  /** How long the events of a new topic are kept, in ms. @default {7 days} */
  readonly retention?: number;
  /** How many servers of a cluster store the events of a new topic. @default {1} */
  readonly replicas?: number;
  /** How long an event stays with a process that does not respond, in ms. Then another one gets it. @default {5000} */
  readonly lease?: number;
  /** Default retry policy of subscriptions. @default {STORED_RETRY} */
  readonly retry?: Partial<RetryPolicy>;
}

/** A broker whose server stores the events. */
export interface JetStreamBroker extends Broker {
  /** The dead letters of all processes that use the server. */
  readonly deadLetters: JetStreamDeadLetters;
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
 * @example
 * ```ts
 * await using broker = await createJetStreamBroker({ nats: await connectNats({ clock, log }), system });
 * await broker.subscribe("order.placed", ({ message }) => mail(message), { queue: "mailer" });
 * ```
 */
export async function createJetStreamBroker(options: JetStreamBrokerOptions): Promise<JetStreamBroker> {
  try {
    const jetstream = await openJetStream(options.nats);
    await checkStreams(jetstream, options.nats);
    return new Stored(options, jetstream);
  } catch (error) {
    await options.nats[Symbol.asyncDispose]();
    throw error;
  }
}

class Stored implements JetStreamBroker {
  readonly name = "jetstream";
  readonly can = BROKER_ABILITIES.jetstream!;
  readonly deadLetters: JetStreamDeadLetters;
  readonly #options: JetStreamBrokerOptions;
  readonly #jetstream: JetStream;
  readonly #streams: Streams;
  readonly #subscriptions = new Set<Subscription>();
  /** Ids for the server, which stores a message once if it is sent twice. */
  readonly #id: string;
  #published = 0;
  #open = true;

  constructor(options: JetStreamBrokerOptions, jetstream: JetStream) {
    const { nats, system: { clock }, retention = DISK_RETENTION, replicas = 1 } = options;
    this.#options = options;
    this.#jetstream = jetstream;
    this.#streams = new Streams(jetstream.manager, { retention, replicas });
    this.#id = nats.createInbox();
    this.deadLetters = new JetStreamDeadLetters({ nats, jetstream, streams: this.#streams, clock });
  }

  async publish(
    topic: string,
    message: Message,
    { signal }: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<Receipt> {
    checkTopicName(topic);
    checkSubject(topic);
    signal?.throwIfAborted();
    this.#mustBeOpen("publish");
    const { nats, system: { clock } } = this.#options;
    const payload = encodeStored(topic, { message, before: 0 });
    checkSize(topic, payload.length, nats.connection);
    const msgID = `${this.#id}.${++this.#published}`;
    const deadline = clock.now() + PATIENCE;
    for (;;) {
      try {
        await this.#streams.of(topic);
        await this.#jetstream.client.publish(topic, payload, { msgID, timeout: RESPONSE });
        return { id: message.id, accepted: 1 };
      } catch (error) {
        signal?.throwIfAborted();
        this.#mustBeOpen("publish");
        if (!mayPass(error) || clock.now() >= deadline) throw nats.error("store the event", error);
        // Without its stream, a topic has no subscriber on the server.
        this.#streams.forget(topic);
        await sleep(clock, PAUSE, { signal });
      }
    }
  }

  async *read(topic: string, options: ReadOptions): AsyncGenerator<StoredMessage, void> {
    checkTopicName(topic);
    checkSubject(topic);
    checkSequence(options.from, this.name);
    this.#mustBeOpen("read");
    const stream = await this.#streams.of(topic);
    await this.#checkStored(stream, { topic, from: options.from });
    for await (const stored of readStream(this.#jetstream, stream, { ...options, subject: topic })) {
      const position = `${stored.seq}`;
      const { message } = readStored(stored, `${stream}:${position}`);
      yield { position, time: timeOf(stored), message };
    }
  }

  /** @throws {MuonError} `out_of_range`, if events after the requested position or time were already deleted. */
  async #checkStored(
    stream: string,
    { topic, from }: { readonly topic: string; readonly from: ReadOptions["from"] },
  ): Promise<void> {
    if (typeof from !== "object") return;
    const { state, config } = await this.#jetstream.manager.streams.info(stream);
    const kept = config.max_age > 0 ? config.max_age / 1_000_000 : Infinity;
    const deleted = "after" in from
      ? Number(from.after) + 1 < state.first_seq
      : state.first_seq > 1 && new Date(from.time).getTime() < this.#options.system.clock.wall() - kept;
    if (!deleted) return;
    throw new MuonError(
      "out_of_range",
      `Events of "${topic}" were deleted: the stream "${stream}" begins at position ${state.first_seq}; begin with ` +
        '{ from: "first" }',
      { id: "muon.broker" },
    );
  }

  async subscribe(
    topic: string,
    handle: (delivery: Delivery) => Promise<DeliveryResult> | DeliveryResult,
    options: SubscribeOptions = {},
  ): Promise<Subscription> {
    checkSubscribe(this, { ...options, topic });
    checkSubject(topic);
    checkSequence(options.from, this.name);
    this.#mustBeOpen("subscribe");
    const { nats, system, log = SILENT, lease = LEASE, retry } = this.#options;
    let subscription: Subscription;
    try {
      subscription = await JetStreamSubscription.join({
        nats,
        jetstream: this.#jetstream,
        streams: this.#streams,
        topic,
        handle,
        options,
        system,
        log,
        lease,
        retry: { ...STORED_RETRY, ...retry },
        deadLetters: this.deadLetters,
        ended: () => void this.#subscriptions.delete(subscription),
      });
    } catch (error) {
      throw nats.error(`subscribe to "${topic}"`, error);
    }
    this.#subscriptions.add(subscription);
    if (!this.#open) await subscription[Symbol.asyncDispose]();
    this.#mustBeOpen("subscribe");
    return subscription;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#open = false;
    await Promise.all([...this.#subscriptions].map((subscription) => subscription[Symbol.asyncDispose]()));
    await this.#options.nats[Symbol.asyncDispose]();
  }

  #mustBeOpen(doing: string): void {
    if (this.#open) return;
    throw new MuonError("failed_precondition", `The jetstream broker is closed: ${doing} cannot be done`, {
      id: "muon.broker",
    });
  }
}

/** Whether another attempt may succeed. What JetStream refuses, such as an event for a full stream, stays refused. */
function mayPass(error: unknown): boolean {
  return !(error instanceof MuonError) && (error as Partial<Error> | undefined)?.name !== "JetStreamApiError";
}

/** The plugin for `--broker jetstream`. The address is that of the NATS server. */
export default definePlugin({
  kind: "broker",
  name: "jetstream",
  flags: {
    broker_retention: RETENTION_FLAG,
    jetstream_replicas: {
      type: "number",
      default: 1,
      help: "How many servers of a cluster store the events of a new topic",
    },
  },
  create: async ({ address, system, log, tls, options }) =>
    await createJetStreamBroker({
      nats: await connectNats({ address, clock: system.clock, log, tls }),
      system,
      log,
      retention: options.broker_retention,
      replicas: options.jetstream_replicas,
    }),
});
