/**
 * The broker that carries some external topics. It connects at its first use, and removes the headers that muon trusts
 * from all messages, in both directions.
 *
 * @module
 */

import { isCredential } from "../credentials.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { Clock } from "../../base/system/clock.ts";
import { isServerDown } from "../../base/system/server_errors.ts";
import { StartError } from "../../base/system/start_error.ts";
import { untilAborted } from "../../base/util/async.ts";
import type {
  Broker,
  BrokerAbilities,
  Message,
  PublishMessageOptions,
  QueueState,
  ReadOptions,
  Receipt,
  StoredMessage,
  SubscribeOptions,
  Subscription,
} from "../../broker/broker.ts";
import { isTrustedHeader, TIME_HEADER, withoutHeaders } from "../../broker/rules.ts";
import type { QueueControl } from "../../broker/queue_control.ts";
import type { ExternalQueueState } from "../../broker/routes.ts";
import type { Destination } from "./table.ts";

/** A connected broker, and the means to close it. */
export interface ConnectedBroker {
  /** The connected broker. */
  readonly part: Broker;
  /** Closes the broker. @default {nothing is closed, because the broker is the process's own broker} */
  readonly closing?: AsyncDisposable;
}

/** Options of {@link ExternalBroker}. */
export interface ExternalBrokerOptions extends Destination {
  /** The abilities of this kind of broker. */
  readonly can: BrokerAbilities;
  /** Connects to the broker. `signal` aborts the wait. */
  readonly connect: (signal: AbortSignal) => Promise<ConnectedBroker>;
  /**
   * Whether a topic is routed to this broker. It is needed to filter queues, because the server also has the queues of
   * other topics.
   */
  readonly carriesTopic: (topic: string) => boolean;
  /**
   * Whether the process's own broker uses the same server. Some of the queues that the driver lists then belong to the
   * process's own broker.
   */
  readonly sharesServer: boolean;
  /** The first topic that is routed to this broker. Error messages use it to identify the broker. */
  readonly firstTopic: string;
  /** The clock that timestamps each message, for a broker in memory. @default {the server sets the timestamps} */
  readonly clock?: Pick<Clock, "wall"> | undefined;
}

/** A {@link Broker} for external topics. If its server is unreachable, only the operations on these topics fail. */
export class ExternalBroker implements Broker {
  readonly name: string;
  readonly address: string | undefined;
  readonly can: BrokerAbilities;
  // This method is defined only for a durable broker, because users of a broker check whether it exists.
  declare readonly queues?: () => Promise<readonly QueueState[]>;
  /** The driver's broker, once it is connected. */
  connected: Broker | undefined;
  readonly #options: ExternalBrokerOptions;
  readonly #closeController = new AbortController();
  #pendingConnection: Promise<ConnectedBroker> | undefined;

  constructor(options: ExternalBrokerOptions) {
    const { name, address, can, sharesServer } = this.#options = options;
    this.name = name;
    this.address = address;
    // Delayed events are not supported. They would need additional storage on the shared server, from which the
    // processes of all teams would publish.
    this.can = { ...can, schedule: false };
    if (!can.durable) return;
    this.queues = async () =>
      (await this.#listQueues()).flatMap(({ hasDefaultName, ...state }): QueueState | QueueState[] =>
        sharesServer && hasDefaultName ? [] : state
      );
  }

  /**
   * Returns the queues that the driver lists for these topics, but only if the process's own broker is on the same
   * server and so may list them too.
   */
  async sharedQueues(): Promise<readonly ExternalQueueState[]> {
    return this.#options.sharesServer && this.can.durable ? await this.#listQueues() : [];
  }

  async #listQueues(): Promise<readonly ExternalQueueState[]> {
    return (await (await this.connect()).queues?.() ?? []).filter(({ topic }) =>
      this.#options.carriesTopic(topic)
    );
  }

  /** Connects if necessary, and returns the driver's broker. After a failure, the next call tries again. */
  async connect(): Promise<Broker> {
    const { signal } = this.#closeController;
    signal.throwIfAborted();
    this.#pendingConnection ??= this.#options.connect(signal).catch((cause) => {
      this.#pendingConnection = undefined;
      if (signal.aborted) throw cause;
      // Report every failure as `unavailable`, so that an outbox retains its event even if the address is wrong.
      const detail = `Check the URL of the external topic "${this.#options.firstTopic}". ${
        MuonError.from(cause).detail
      }`;
      throw new MuonError("unavailable", detail, {
        id: "muon.broker",
        cause,
        notProcessed: true,
      });
    });
    return this.connected = (await this.#pendingConnection).part;
  }

  async publish(topic: string, message: Message, options: PublishMessageOptions = {}): Promise<Receipt> {
    if (options.at !== undefined) {
      const detail = `The external topic "${topic}" keeps no events for later: use an outbox`;
      throw new MuonError("unimplemented", detail, { id: "muon.broker", notProcessed: true });
    }
    const broker = this.connected ?? await untilAborted(this.connect(), options.signal);
    const headers = withoutHeaders(message.header, (name) => isTrustedHeader(name) || isCredential(name));
    const { clock } = this.#options;
    if (clock !== undefined) headers[TIME_HEADER] = String(Math.floor(clock.wall()));
    return await broker.publish(topic, { ...message, header: headers }, options);
  }

  async subscribe(
    topic: string,
    handle: Parameters<Broker["subscribe"]>[1],
    options?: SubscribeOptions,
  ): Promise<Subscription> {
    const broker = await this.connect().catch((error) => {
      // Report a refused login or a wrong URL as such, because a service waits only for a server that is down.
      const isRefused = error.cause instanceof StartError && !isServerDown(error.cause.cause);
      throw isRefused
        ? new MuonError("failed_precondition", error.detail, { id: "muon.broker", cause: error })
        : error;
    });
    return await broker.subscribe(
      topic,
      (delivery) => handle({ ...delivery, message: withoutTrustedHeaders(delivery.message) }),
      options,
    );
  }

  async *read(topic: string, options: ReadOptions): AsyncGenerator<StoredMessage, void> {
    for await (const storedMessage of (await this.connect()).read!(topic, options)) {
      yield { ...storedMessage, message: withoutTrustedHeaders(storedMessage.message) };
    }
  }

  async controlQueue(topic: string, queue: string): Promise<QueueControl | undefined> {
    return await (await this.connect()).controlQueue?.(topic, queue);
  }

  deleteQueue(topic: string, queue: string): Promise<boolean> {
    const detail =
      `muon deletes no queue of the external topic "${topic}", because another program may own "${queue}" ` +
      `and its events. Use the tools of ${this.name}. To delete a queue of your own broker, leave the topic out of ` +
      "the external topics";
    return Promise.reject(
      new MuonError("failed_precondition", detail, { id: "muon.broker", notProcessed: true }),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const pendingConnection = this.#pendingConnection;
    this.#closeController.abort(
      new MuonError("failed_precondition", `The ${this.name} broker is closed`, { id: "muon.broker" }),
    );
    await (await pendingConnection?.catch((): undefined => undefined))?.closing?.[Symbol.asyncDispose]();
  }
}

/**
 * Removes the headers that muon trusts from a received message. The time header stays, because the driver itself has
 * set it.
 */
function withoutTrustedHeaders(message: Message): Message {
  const headers = withoutHeaders(message.header, (name) => name !== TIME_HEADER && isTrustedHeader(name));
  return { ...message, header: headers };
}
