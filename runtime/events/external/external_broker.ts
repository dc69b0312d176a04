/**
 * The broker of some external topics. It connects at its first use, and lets no header through that muon trusts.
 *
 * @module
 */

import { isCredential } from "../event_credentials.ts";
import { MuonError } from "../../model/errors.ts";
import type { Clock } from "../../system/clock.ts";
import { untilAborted } from "../../util/async.ts";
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
import { isTrustedHeader, TIME_HEADER, withoutHeaders } from "../../broker/headers.ts";
import type { ExternalQueueState } from "../../broker/routes.ts";
import type { Destination } from "./table.ts";

/** A broker that is connected. */
export interface Connected {
  /** The broker. */
  readonly part: Broker;
  /** Closes it. @default {it is the process's own broker} */
  readonly closing?: AsyncDisposable;
}

/** Options of {@link ExternalBroker}. */
export interface ExternalBrokerOptions extends Destination {
  /** What such a broker supports. */
  readonly can: BrokerAbilities;
  /** Connects. `signal` ends the wait. */
  readonly connect: (signal: AbortSignal) => Promise<Connected>;
  /** Whether a topic is one of this broker. The server also has the queues of other topics. */
  readonly carries: (topic: string) => boolean;
  /** Whether the process's own broker is on the same server, and so has some of the queues that the driver lists. */
  readonly sharesServer: boolean;
  /** Names this broker in errors. */
  readonly firstTopic: string;
  /** Gives each message its time, for a broker in memory. @default {the server has the times} */
  readonly clock?: Pick<Clock, "wall"> | undefined;
}

/** A {@link Broker} for external topics. A server that is away fails only their operations. */
export class ExternalBroker implements Broker {
  readonly name: string;
  readonly address: string | undefined;
  readonly can: BrokerAbilities;
  // Users of a broker look whether this exists.
  declare readonly queues?: () => Promise<readonly QueueState[]>;
  /** The driver's broker, once it is connected. */
  connected: Broker | undefined;
  readonly #options: ExternalBrokerOptions;
  readonly #closed = new AbortController();
  #connecting: Promise<Connected> | undefined;

  constructor(options: ExternalBrokerOptions) {
    const { name, address, can, sharesServer } = this.#options = options;
    this.name = name;
    this.address = address;
    // Events for later would need another place on the server, which the processes of all teams publish from.
    this.can = { ...can, schedule: false };
    if (!can.durable) return;
    this.queues = async () =>
      (await this.#listQueues()).flatMap(({ hasDefaultName, ...state }): QueueState | QueueState[] =>
        sharesServer && hasDefaultName ? [] : state
      );
  }

  /** Returns the queues that the driver lists for these topics if the process's own broker may list them too. */
  async sharedQueues(): Promise<readonly ExternalQueueState[]> {
    return this.#options.sharesServer && this.can.durable ? await this.#listQueues() : [];
  }

  async #listQueues(): Promise<readonly ExternalQueueState[]> {
    return (await (await this.connect()).queues?.() ?? []).filter(({ topic }) =>
      this.#options.carries(topic)
    );
  }

  /** Returns the driver's broker. After a failure, the next call tries again. */
  async connect(): Promise<Broker> {
    const { signal } = this.#closed;
    signal.throwIfAborted();
    this.#connecting ??= this.#options.connect(signal).catch((cause) => {
      this.#connecting = undefined;
      if (signal.aborted) throw cause;
      // An outbox must keep its event also after a mistake in the address.
      const detail = `Check the URL of the external topic "${this.#options.firstTopic}". ${
        MuonError.from(cause).detail
      }`;
      throw new MuonError("unavailable", detail, {
        id: "muon.broker",
        cause,
        notProcessed: true,
      });
    });
    return this.connected = (await this.#connecting).part;
  }

  async publish(topic: string, message: Message, options: PublishMessageOptions = {}): Promise<Receipt> {
    if (options.at !== undefined) {
      const detail = `The external topic "${topic}" keeps no events for later: use an outbox`;
      throw new MuonError("unimplemented", detail, { id: "muon.broker", notProcessed: true });
    }
    const broker = this.connected ?? await untilAborted(this.connect(), options.signal);
    const header = withoutHeaders(message.header, (name) => isTrustedHeader(name) || isCredential(name));
    const { clock } = this.#options;
    if (clock !== undefined) header[TIME_HEADER] = String(Math.floor(clock.wall()));
    return await broker.publish(topic, { ...message, header }, options);
  }

  async subscribe(
    topic: string,
    handle: Parameters<Broker["subscribe"]>[1],
    options?: SubscribeOptions,
  ): Promise<Subscription> {
    return await (await this.connect()).subscribe(
      topic,
      (delivery) => handle({ ...delivery, message: untrusted(delivery.message) }),
      options,
    );
  }

  async *read(topic: string, options: ReadOptions): AsyncGenerator<StoredMessage, void> {
    for await (const stored of (await this.connect()).read!(topic, options)) {
      yield { ...stored, message: untrusted(stored.message) };
    }
  }

  async deleteQueue(topic: string, queue: string): Promise<boolean> {
    return await (await this.connect()).deleteQueue?.(topic, queue) ?? false;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const connecting = this.#connecting;
    this.#closed.abort(
      new MuonError("failed_precondition", `The ${this.name} broker is closed`, { id: "muon.broker" }),
    );
    await (await connecting?.catch((): undefined => undefined))?.closing?.[Symbol.asyncDispose]();
  }
}

/** The driver has set the header with the time. */
function untrusted(message: Message): Message {
  const header = withoutHeaders(message.header, (name) => name !== TIME_HEADER && isTrustedHeader(name));
  return { ...message, header };
}
