/**
 * A subscription of the `jetstream` broker.
 *
 * @module
 */

import type { ConsumerConfig } from "@nats-io/jetstream";
import type { Msg } from "@nats-io/transport-node";
import { messageOf, MuonError } from "../../model/errors.ts";
import { sleep, type Timer } from "../../system/clock.ts";
import type { Logger } from "../../system/log.ts";
import type { System } from "../../system/platform.ts";
import { utf8 } from "../../util/bytes.ts";
import type { Nats } from "../../engine/nats.ts";
import type { Delivery, DeliveryResult, RetryPolicy, SubscribeOptions, Subscription } from "../broker.ts";
import { Consumer, type Reserved } from "../consumer.ts";
import type { JetStreamDeadLetters } from "./dead_letters.ts";
import { Puller } from "./puller.ts";
import { startOf } from "./read.ts";
import { encodeStored, readStored, type StoredContent } from "./stored_message.ts";
import { isCode, type JetStream, nameOf, NANOS, NOT_FOUND, REDELIVERY, type Streams } from "./streams.ts";

/**
 * Delay before another subscriber gets an event whose handler was interrupted, in ms. When services are replaced, members
 * of a queue often leave one after the other.
 */
const HANDOVER = 100;
/** A subscription without a queue is deleted after so long without its process, in ms. */
const NAMELESS = 300_000;
/** Maximum number of events of a queue that are being handled or wait for another delivery. */
const UNFINISHED = 100_000;

const ACK = utf8("+ACK");
const WORKING = utf8("+WPI");
const TERMINATE = utf8("+TERM");

/** Options of {@link JetStreamSubscription.join}. */
export interface JoinOptions {
  /** The connection. */
  readonly nats: Nats;
  /** JetStream on it. */
  readonly jetstream: JetStream;
  /** Finds the stream of the topic. */
  readonly streams: Streams;
  /** Topic of the subscription. */
  readonly topic: string;
  /** The handler. */
  readonly handle: (delivery: Delivery) => Promise<DeliveryResult> | DeliveryResult;
  /** Options that the subscriber passed. */
  readonly options: SubscribeOptions;
  /** Clock and random numbers. */
  readonly system: Pick<System, "clock" | "random">;
  /** Logs errors. */
  readonly log: Logger;
  /** How long an event stays with a process that does not respond, in ms. */
  readonly lease: number;
  /** Default retry policy, for what the subscriber does not set. */
  readonly retry: RetryPolicy;
  /** Stores the dead letters. */
  readonly deadLetters: JetStreamDeadLetters;
  /** Called when the subscription has ended. */
  readonly ended: () => void;
}

/** Fetches events from the server for a {@link Consumer}, and renews them while they are handled. */
export class JetStreamSubscription implements Subscription {
  readonly #options: JoinOptions;
  readonly #consumer: Consumer;
  /** Name of the server's consumer, which all members of a queue share. */
  readonly #name: string;
  readonly #stream: string;
  /** One for new events, one for dead letters that are delivered again. */
  readonly #pullers: readonly Puller[];
  /** Events that no handler has yet. */
  readonly #arrived: Reserved[] = [];
  /** Messages that handlers have. */
  readonly #running = new Set<Msg>();
  #timer: Timer | undefined;
  #wake: () => void = () => {};
  #problem: string | undefined;
  #stopping: Promise<unknown> | undefined;
  /** Position of the latest event. */
  #last = 0;
  /** While draining, events after this position are not delivered. */
  #end = Infinity;

  private constructor(
    options: JoinOptions,
    { stream, name }: { readonly stream: string; readonly name: string },
  ) {
    this.#options = options;
    this.#stream = stream;
    this.#name = name;
    const { nats, system: { clock } } = options;
    const shared = {
      nats,
      clock,
      receive: (message: Msg) => this.#receive(message),
      again: (problem?: string) => {
        this.#problem ??= problem;
        this.#wake();
      },
    };
    this.#pullers = [
      new Puller({ ...shared, stream, consumer: name }),
      new Puller({ ...shared, stream: REDELIVERY.name, consumer: `${stream}+${name}` }),
    ];
    this.#consumer = new Consumer({
      topic: options.topic,
      handle: options.handle,
      subscribe: options.options,
      retry: options.retry,
      system: options.system,
      log: options.log,
      take: (count, signal) => this.#take(count, signal),
      ended: () => this.#leave(),
    });
  }

  /** Adds a subscription on the server. */
  static async join(options: JoinOptions): Promise<JetStreamSubscription> {
    const { streams, topic, options: { queue }, nats } = options;
    const stream = await streams.of(topic);
    // A stream that somebody else created may have several topics.
    const suffix = stream === nameOf(topic) ? "" : `+${nameOf(topic)}`;
    const at = { stream, name: nameOf(queue ?? nats.createInbox()) + suffix };
    await addConsumers(options, at);
    return new JetStreamSubscription(options, at);
  }

  get closed(): Promise<Error | undefined> {
    return this.#consumer.closed;
  }

  async drain(signal?: AbortSignal): Promise<void> {
    // Nobody else receives the events of a subscription without a queue, so handle them first.
    if (this.#options.options.queue === undefined && !signal?.aborted) await this.#finish(signal);
    await this.#consumer.drain(signal);
  }

  /** Waits until a handler has each event that was published before now. Later ones are left out. */
  async #finish(signal: AbortSignal | undefined): Promise<void> {
    const { jetstream: { manager }, nats, system: { clock } } = this.#options;
    try {
      this.#end = (await manager.streams.info(this.#stream)).state.last_seq;
      while (!signal?.aborted) {
        const { num_pending, delivered } = await manager.consumers.info(this.#stream, this.#name);
        // What the server has sent arrives before the response of `flush`.
        if (num_pending === 0 || delivered.stream_seq >= this.#end) return await nats.connection.flush();
        await sleep(clock, 20, { signal });
      }
    } catch {
      // The service stops, with or without the server.
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#consumer[Symbol.asyncDispose]();
  }

  async #take(count: number, signal: AbortSignal): Promise<readonly Reserved[]> {
    while (!signal.aborted) {
      if (this.#arrived.length > 0) return this.#arrived.splice(0, count);
      if (this.#problem !== undefined) await this.#recover();
      const changed = Promise.withResolvers<void>();
      const wake = this.#wake = () => changed.resolve();
      signal.addEventListener("abort", wake, { once: true });
      for (const puller of this.#pullers) puller.request(count);
      await changed.promise;
      signal.removeEventListener("abort", wake);
    }
    await this.#stop();
    return [];
  }

  /** Ends the requests. What has arrived since goes to other members. */
  #stop(): Promise<unknown> {
    return this.#stopping ??= Promise.all(this.#pullers.map((puller) => puller.stop())).then(async () => {
      // If this fails, the server delivers them again after a while.
      await Promise.allSettled(this.#arrived.splice(0).map((reserved) => reserved.release({ begun: false })));
    });
  }

  /** Creates the consumers again if they were deleted. */
  async #recover(): Promise<void> {
    const { streams, topic } = this.#options;
    const problem = this.#problem;
    streams.forget(topic);
    await streams.of(topic);
    const added = await addConsumers(this.#options, {
      stream: this.#stream,
      name: this.#name,
      after: this.#last,
    });
    this.#problem = undefined;
    if (added) {
      this.#options.log.warn("a subscription was deleted on the server, and is created again", {
        topic,
        problem,
      });
    }
  }

  #receive(raw: Msg): void {
    const { topic, deadLetters, nats } = this.#options;
    const { delivery, position, redelivered } = deliveryOf(raw.reply!);
    if (!redelivered) {
      if (position > this.#end) return void raw.respond(ACK);
      this.#last = Math.max(this.#last, position);
    }
    this.#running.add(raw);
    this.#timer ??= this.#renewLater();
    const settle = (response: Uint8Array) => {
      // The client drops what it cannot send. The error makes the caller repeat it.
      if (!nats.connected) throw new MuonError("unavailable", `NATS at ${nats.servers} cannot be reached`);
      this.#running.delete(raw);
      raw.respond(response);
    };
    const { message, problem, before } = this.#read(raw, `${this.#stream}:${position}`);
    const attempt = before + delivery;
    const reserved: Reserved = {
      topic,
      message,
      attempt,
      done: () => settle(ACK),
      retry: (delay) => settle(again(delay)),
      release: async ({ begun }) => {
        if (begun) return settle(again(HANDOVER));
        // The server has counted this delivery. Without a handler it is none, so the event begins anew.
        const payload = encodeStored(topic, { message, before: attempt - 1 });
        const subject = `muon.redelivery.${this.#stream}.${this.#name}`;
        await this.#options.jetstream.client.publish(subject, payload, { msgID: raw.reply! });
        settle(ACK);
      },
      giveUp: async (reason) => {
        const { queue } = this.#options.options;
        const letter = { topic, queue, message, attempts: attempt, reason };
        await deadLetters.add(letter, { stream: this.#stream, consumer: this.#name, id: raw.reply! });
        settle(TERMINATE);
      },
    };
    if (problem !== undefined) return void this.#refuse(reserved, problem);
    this.#arrived.push(reserved);
    this.#wake();
  }

  /** Reads a message. If that fails, it returns the bytes as they are, with the problem. */
  #read(raw: Msg, id: string): StoredContent & { readonly problem?: string } {
    try {
      return readStored(raw, id);
    } catch (error) {
      const header = { "Content-Type": "application/octet-stream" };
      return { message: { id, header, body: raw.data }, before: 0, problem: messageOf(error) };
    }
  }

  async #refuse(reserved: Reserved, reason: string): Promise<void> {
    const { log, topic } = this.#options;
    try {
      await reserved.giveUp(reason);
      log.error("event became a dead letter: it cannot be read", { topic, id: reserved.message.id, reason });
    } catch (error) {
      log.error("an event cannot be read, and not be stored as a dead letter", { topic, reason, error });
    }
  }

  /** Tells the server that events are still being handled. */
  #renewLater(): Timer {
    const { system: { clock }, lease, nats } = this.#options;
    return clock.after(lease / 3, () => {
      if (nats.connected) { for (const message of this.#running) message.respond(WORKING); }
      this.#timer = this.#running.size === 0 ? undefined : this.#renewLater();
    });
  }

  async #leave(): Promise<void> {
    const { jetstream: { manager }, options: { queue }, ended } = this.#options;
    await this.#stop();
    this.#timer?.cancel();
    if (queue === undefined) {
      await Promise.all([
        manager.consumers.delete(this.#stream, this.#name),
        manager.consumers.delete(REDELIVERY.name, `${this.#stream}+${this.#name}`),
      ]).catch(() => {}); // The server deletes them after a while.
    }
    ended();
  }
}

/** Returns the response that makes the server deliver a message again. */
function again(delay: number): Uint8Array {
  return utf8(delay < 1 ? "-NAK" : `-NAK ${JSON.stringify({ delay: Math.round(delay) * NANOS })}`);
}

/**
 * Reads what a delivery's reply subject says: `$JS.ACK.<stream>.<consumer>.<attempt>.<position>…`, from newer servers
 * with domain and account before the stream.
 */
function deliveryOf(reply: string) {
  const parts = reply.split(".");
  const from = parts.length > 9 ? 4 : 2;
  return {
    redelivered: parts[from] === REDELIVERY.name,
    delivery: Number(parts[from + 2]),
    position: Number(parts[from + 3]),
  };
}

/** Adds what is missing of a subscription's two consumers. Returns whether that of its topic was missing. */
async function addConsumers(
  { jetstream: { manager }, streams, topic, options, lease }: JoinOptions,
  { stream, name, after }: { readonly stream: string; readonly name: string; readonly after?: number },
): Promise<boolean> {
  const add = async (stream: string, config: Partial<ConsumerConfig> & { readonly name: string }) => {
    try {
      await manager.consumers.info(stream, config.name);
      return false;
    } catch (error) {
      if (!isCode(error, ...NOT_FOUND)) throw error;
    }
    await manager.consumers.add(stream, {
      ...config,
      ...(options.queue === undefined
        ? { inactive_threshold: NAMELESS * NANOS }
        : { durable_name: config.name }),
      ack_policy: "explicit",
      ack_wait: lease * NANOS,
      max_deliver: -1,
      max_ack_pending: UNFINISHED,
    });
    return true;
  };
  await streams.own(REDELIVERY);
  await add(REDELIVERY.name, {
    name: `${stream}+${name}`,
    filter_subject: `muon.redelivery.${stream}.${name}`,
    deliver_policy: "all",
  });
  const from = after === undefined || after === 0 ? options.from : { after: `${after}` };
  return await add(stream, { name, filter_subject: topic, ...startOf(from) });
}
