/**
 * The `nats` broker: events over a NATS server, in Go Micro's format. Events are not kept.
 *
 * @module
 */

import type { Msg, NatsConnection } from "@nats-io/transport-node";
import { checkTopicName } from "../../model/definition.ts";
import { isError, MuonError } from "../../model/errors.ts";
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
  Receipt,
  SubscribeOptions,
  Subscription,
} from "../broker.ts";
import { MemoryDeadLetters } from "../dead_letters.ts";
import { checkSubscribe, type DeliveryPolicy, deliveryPolicyOf } from "../delivery_policy.ts";
import { encodeMessage } from "../envelope.ts";
import { Inbox } from "../inbox.ts";
import { checkSize, checkSubject, readMessage } from "./message.ts";

/** How long a subscription that ends waits for a server that does not respond, in ms. */
const STOP = 1_000;

/** Options of {@link createNatsBroker}. */
export interface NatsBrokerOptions {
  /** The connection. The broker disposes it. */
  readonly nats: Nats;
  /** Clock, random numbers and the platform. */
  readonly system: Pick<System, "clock" | "random" | "platform">;
  /** Logs each dead letter, and events that cannot be read. @default {SILENT} */
  readonly log?: Logger;
  /** Queueing and retries in this process. @default {DELIVERY_POLICY} */
  readonly policy?: Partial<DeliveryPolicy>;
}

/** A broker over a NATS server. */
export interface NatsBroker extends Broker {
  /** The latest messages that this process's subscribers could not handle. */
  readonly deadLetters: MemoryDeadLetters;
}

/**
 * Creates a broker over a NATS server. Subscribers receive the events that are published while they are connected. The
 * subject is the topic, so that Go Micro's services and other clients of NATS can publish and subscribe, too.
 *
 * `publish` resolves when the server has the event. The server does not say who received it: `accepted` is always 1.
 *
 * @example
 * ```ts
 * await using broker = createNatsBroker({ nats: await connectNats({ clock, log }), system });
 * await broker.subscribe("user.*", async ({ topic, message }) => console.log(topic, message.id));
 * ```
 */
export function createNatsBroker(options: NatsBrokerOptions): NatsBroker {
  return new CoreNats(options);
}

class CoreNats implements NatsBroker {
  readonly name = "nats";
  readonly can = BROKER_ABILITIES.nats!;
  readonly deadLetters: MemoryDeadLetters;
  readonly #options: NatsBrokerOptions;
  readonly #policy: DeliveryPolicy;
  readonly #log: Logger;
  readonly #subscriptions = new Set<Subscription>();
  #flushing: Promise<void> | undefined;
  #open = true;

  constructor(options: NatsBrokerOptions) {
    this.#options = options;
    this.#policy = deliveryPolicyOf(options.policy);
    this.#log = options.log ?? SILENT;
    this.deadLetters = new MemoryDeadLetters({ clock: options.system.clock, log: this.#log });
  }

  get #connection(): NatsConnection {
    return this.#options.nats.connection;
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
    const payload = encodeMessage(topic, message);
    checkSize(topic, payload.length, this.#connection);
    try {
      this.#connection.publish(topic, payload);
      await this.#flush();
    } catch (error) {
      throw this.#options.nats.error("take the event", error);
    }
    return { id: message.id, accepted: 1 };
  }

  /** Waits until the server has what was published. All publications of a turn of the event loop share one request. */
  #flush(): Promise<void> {
    return this.#flushing ??= new Promise<void>((resolve) => this.#options.system.platform.endOfTurn(resolve))
      .then(() => {
        this.#flushing = undefined;
        return this.#connection.flush();
      });
  }

  async subscribe(
    topic: string,
    handle: (delivery: Delivery) => Promise<DeliveryResult> | DeliveryResult,
    options: SubscribeOptions = {},
  ): Promise<Subscription> {
    checkSubscribe(this, { ...options, topic });
    checkSubject(topic);
    this.#mustBeOpen("subscribe");
    const { system, nats } = this.#options;
    // For a pattern, the topic is different for each message.
    const topics = new WeakMap<Message, string>();
    const inbox = new Inbox({
      id: nats.createInbox(),
      topic,
      handle: (delivery) => handle({ ...delivery, topic: topics.get(delivery.message)! }),
      subscribe: options,
      policy: this.#policy,
      system,
      dead: this.deadLetters,
      log: this.#log,
    });
    let refusal: Error | undefined;
    const receive = (error: Error | null, { subject, data, headers }: Msg): void => {
      if (error !== null) return void (refusal = error);
      try {
        const { message } = readMessage({ subject, data, headers });
        topics.set(message, subject);
        if (!inbox.offer(message)) inbox.missed();
      } catch (error) {
        this.#log.error("event dropped: it cannot be read", { topic: subject, error });
      }
    };
    const subscribed = this.#connection.subscribe(topic, {
      callback: receive,
      ...(options.queue === undefined ? {} : { queue: options.queue }),
    });
    // Resolves when the server sends nothing more, and what it sent before is in the inbox.
    const stop = async () => {
      if (!nats.connected || subscribed.isClosed()) return subscribed.unsubscribe();
      const late = sleep(system.clock, STOP, { background: true });
      await Promise.race([subscribed.drain().catch(() => {}), late]);
    };
    const subscription: Subscription = {
      closed: inbox.closed,
      drain: async (signal) => {
        await stop();
        await inbox.drain(signal);
        this.#subscriptions.delete(subscription);
      },
      [Symbol.asyncDispose]: async () => {
        await stop();
        await inbox.close();
        this.#subscriptions.delete(subscription);
      },
    };
    this.#subscriptions.add(subscription);
    try {
      await this.#connection.flush();
    } catch (error) {
      refusal ??= isError(error) ? error : new Error(String(error));
    }
    if (refusal === undefined && this.#open) return subscription;
    await subscription[Symbol.asyncDispose]();
    this.#mustBeOpen("subscribe");
    throw nats.error(`subscribe to "${topic}"`, refusal);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#open = false;
    await Promise.all([...this.#subscriptions].map((subscription) => subscription[Symbol.asyncDispose]()));
    await this.#options.nats[Symbol.asyncDispose]();
  }

  #mustBeOpen(doing: string): void {
    if (this.#open) return;
    throw new MuonError("failed_precondition", `The nats broker is closed: ${doing} cannot be done`, {
      id: "muon.broker",
    });
  }
}

/** The plugin for `--broker nats`. The address is that of the NATS server. */
export default definePlugin({
  kind: "broker",
  name: "nats",
  create: async ({ address, system, log, tls }) =>
    createNatsBroker({ nats: await connectNats({ address, clock: system.clock, log, tls }), system, log }),
});
