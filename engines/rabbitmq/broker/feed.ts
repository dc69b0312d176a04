/**
 * Consumes the messages of one queue on one channel.
 *
 * @module
 */

import type { Channel, Message as AmqpMessage } from "amqplib";
import { IN_TRANSIT_WAIT } from "../../../runtime/broker/create_broker.ts";
import { MAX_REFUSED } from "../../../runtime/broker/native.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { closeChannel } from "../client/rabbitmq.ts";
import type { RabbitBrokerContext } from "./topology.ts";

/** The largest prefetch count that AMQP allows. */
const MAX_PREFETCH = 65_535;

/** Options of {@link ChannelConsumer}. */
export interface ChannelConsumerOptions {
  /** The server's name of the queue. */
  readonly queue: string;
  /** The maximum number of delivered messages that have no result yet. */
  readonly prefetch: number;
  /** Called with each message. */
  readonly receive: (message: AmqpMessage) => void;
  /** Called when the channel ends. */
  readonly ended: () => void;
}

/** Consumes one queue on one channel. When the channel ends, the server requeues all unacknowledged messages. */
export class ChannelConsumer {
  /** The server's name of the queue. */
  readonly queue: string;
  /** The reason why the channel has ended, or `undefined` while it is open. */
  ended: Error | undefined;
  readonly #channel: Channel;
  readonly #context: RabbitBrokerContext;
  readonly #options: ChannelConsumerOptions;
  readonly #prefetchCount: number;
  /** The delivery tags of the messages that have no result yet, in ascending order, each with its consumer tag. */
  readonly #unsettledTags = new Map<number, string>();
  /** The handled messages that are acknowledged together at the end of this tick of the event loop. */
  #pendingAcks: AmqpMessage[] = [];
  /**
   * The delivery tags of the unsettled messages that are set aside because they wait for a long time, and the total
   * size of their bodies.
   */
  readonly #setAsideTags = new Set<number>();
  #setAsideBytes = 0;
  /** The current AMQP consumer: its tag, the number of its unsettled messages, and how many of those are set aside. */
  #consumer = { tag: "", open: 0, aside: 0 };
  #consumerReplacement: Promise<void> | undefined;
  #pendingStop: Promise<unknown> | undefined;
  #isWithholdingAcks = false;
  #closesWhenIdle = false;

  constructor(channel: Channel, context: RabbitBrokerContext, options: ChannelConsumerOptions) {
    this.#context = context;
    this.#options = options;
    this.#prefetchCount = Math.min(options.prefetch, MAX_PREFETCH);
    this.#channel = channel;
    this.queue = options.queue;
    channel.on("error", (error) => this.#markEnded(error)).on(
      "close",
      () => this.#markEnded(new Error("the connection is lost")),
    );
  }

  /** How many consumers the server counts for this channel. A quorum queue counts a canceled one while it has messages. */
  get serverCount(): number {
    return new Set([this.#consumer.tag, ...this.#unsettledTags.values()]).size;
  }

  /** Starts to consume, also after {@link stop} has resolved. */
  async start(): Promise<void> {
    this.#pendingStop = undefined;
    try {
      // Queue both requests at once, so that a `stop` cannot come between them.
      await Promise.all([this.#channel.prefetch(this.#prefetchCount), this.#startConsumer()]);
    } catch (error) {
      this.#abort(error as Error);
      throw error;
    }
  }

  async #startConsumer(): Promise<void> {
    const consumer = { tag: `muon.${uuid(this.#context.entropy)}`, open: 0, aside: 0 };
    this.#consumer = consumer;
    await this.#context.rabbit.inTime(this.#channel.consume(this.queue, (message) => {
      if (message === null) return this.#abort(new Error("the queue was deleted, or its node is away"));
      consumer.open++;
      this.#unsettledTags.set(message.fields.deliveryTag, consumer.tag);
      this.#options.receive(message);
    }, { consumerTag: consumer.tag }));
  }

  #markEnded(reason: Error): void {
    this.ended ??= reason;
    this.#options.ended();
  }

  #abort(reason: Error): void {
    this.#markEnded(reason);
    void closeChannel(this.#channel);
  }

  /**
   * Sets aside a message that stays reserved for a long time, so that another message can be delivered in its place. At
   * most {@link MAX_REFUSED} are set aside.
   */
  setAside({ fields: { deliveryTag, consumerTag }, content }: AmqpMessage): void {
    if (this.#setAsideTags.has(deliveryTag) || !this.#unsettledTags.has(deliveryTag)) return;
    if (this.#setAsideTags.size >= MAX_REFUSED.events || this.#setAsideBytes >= MAX_REFUSED.bytes) return;
    this.#setAsideTags.add(deliveryTag);
    this.#setAsideBytes += content.length;
    if (consumerTag === this.#consumer.tag) this.#consumer.aside++;
    this.#replaceConsumerIfNeeded();
  }

  /**
   * Replaces the AMQP consumer if messages that are set aside use up half of its prefetch. The prefetch of a consumer
   * cannot be changed, but a new consumer gets the full prefetch, and the old consumer's messages stay reserved.
   */
  #replaceConsumerIfNeeded(): void {
    const isNeeded = 2 * this.#consumer.aside >= this.#prefetchCount &&
      this.#unsettledTags.size - this.#setAsideTags.size < this.#prefetchCount;
    if (!isNeeded || (this.#consumerReplacement ?? this.#pendingStop ?? this.ended) !== undefined) return;
    // Start the new consumer before canceling the old one, because a queue may be deleted when it loses its last
    // consumer.
    this.#consumerReplacement = this.#cancelConsumer(() => this.#startConsumer()).then(() => {
      this.#consumerReplacement = undefined;
      this.#replaceConsumerIfNeeded();
    }, (error) => this.#abort(error));
  }

  /** Stops consuming, and resolves when no more messages arrive. Messages that have already arrived stay reserved. */
  async stop(): Promise<void> {
    await (this.#pendingStop ??= this.#consumerReplacement?.then(() => this.#cancelConsumer()) ??
      this.#cancelConsumer());
  }

  /**
   * Cancels the current AMQP consumer at a moment when no message is in transit, because a quorum queue counts such a
   * message as delivered. Nothing is in transit while the prefetch is used up. So acknowledgements are withheld until
   * the prefetch is used up, or until the queue appears empty.
   */
  async #cancelConsumer(beforeCancel?: () => Promise<void>): Promise<void> {
    const consumer = this.#consumer;
    if (consumer.tag === "") return;
    const { clock } = this.#context;
    const deadline = clock.now() + IN_TRANSIT_WAIT.most;
    this.#isWithholdingAcks = true;
    for (let previousUnacknowledged = -1; this.ended === undefined && clock.now() < deadline;) {
      const unacknowledgedCount = consumer.open +
        this.#pendingAcks.filter(({ fields }) => fields.consumerTag === consumer.tag).length;
      if (unacknowledgedCount >= this.#prefetchCount || unacknowledgedCount === previousUnacknowledged) break;
      // The response to this check arrives only after the queue has processed all earlier acknowledgements.
      const queueState = await this.#channel.checkQueue(this.queue).catch((): undefined => undefined);
      // Keep waiting if the queue has a backlog, because a pause in the deliveries then only means that the server is
      // slow.
      previousUnacknowledged = queueState?.messageCount ? -1 : unacknowledgedCount;
      await sleep(clock, IN_TRANSIT_WAIT.quiet);
    }
    await beforeCancel?.();
    await this.#channel.cancel(consumer.tag).catch(() => {});
    this.#isWithholdingAcks = false;
    this.#flush();
  }

  /** Fetches one message from the queue, or returns `undefined` if the queue is empty. */
  async fetch(): Promise<AmqpMessage | undefined> {
    const message = await this.#channel.get(this.queue) || undefined;
    if (message !== undefined) this.#unsettledTags.set(message.fields.deliveryTag, "");
    return message;
  }

  /** Acknowledges a message, which removes it from the queue. */
  ack(message: AmqpMessage): void {
    if (!this.#markSettled(message)) return;
    if (this.#pendingAcks.push(message) > 1) return;
    this.#context.platform.endOfTurn(() => this.#isWithholdingAcks || this.#flush());
  }

  /** Rejects a message. With `requeue`, it returns to the queue. Otherwise it goes to the queue's dead letter exchange. */
  reject(message: AmqpMessage, { requeue }: { readonly requeue: boolean }): void {
    if (!this.#markSettled(message) || this.ended !== undefined) return;
    this.#channel.reject(message, requeue);
    if (!this.#isWithholdingAcks) this.#flush();
  }

  /** Records that a message has a result. Returns `false` if the message was already settled. */
  #markSettled({ fields: { deliveryTag, consumerTag }, content }: AmqpMessage): boolean {
    if (!this.#unsettledTags.delete(deliveryTag)) return false;
    const wasAside = this.#setAsideTags.delete(deliveryTag);
    if (wasAside) this.#setAsideBytes -= content.length;
    if (consumerTag !== this.#consumer.tag) return true;
    this.#consumer.open--;
    if (wasAside) this.#consumer.aside--;
    return true;
  }

  /** Closes the channel as soon as all its messages have a result. */
  async closeWhenIdle(): Promise<void> {
    if (this.#unsettledTags.size === 0) await this.close();
    else this.#closesWhenIdle = true;
  }

  /** Sends the pending acknowledgements, and closes the channel. */
  close(): Promise<void> {
    this.#sendPendingAcks();
    this.ended ??= new Error("the subscription was closed");
    return closeChannel(this.#channel);
  }

  #flush(): void {
    this.#sendPendingAcks();
    if (this.#closesWhenIdle) void this.closeWhenIdle();
    else this.#replaceConsumerIfNeeded();
  }

  /**
   * Sends the pending acknowledgements. One cumulative acknowledgement covers all messages before the first unsettled
   * message, because each acknowledgement costs an entry in the queue's log.
   */
  #sendPendingAcks(): void {
    const pendingAcks = this.#pendingAcks;
    this.#pendingAcks = [];
    if (this.ended !== undefined) return;
    const [firstUnsettledTag = Infinity] = this.#unsettledTags.keys();
    let lastCumulative: AmqpMessage | undefined;
    try {
      for (const message of pendingAcks) {
        const deliveryTag = message.fields.deliveryTag;
        if (deliveryTag > firstUnsettledTag) this.#channel.ack(message);
        else if (lastCumulative === undefined || deliveryTag > lastCumulative.fields.deliveryTag) {
          lastCumulative = message;
        }
      }
      if (lastCumulative !== undefined) this.#channel.ack(lastCumulative, true);
    } catch {
      // The connection is closing, so the server will redeliver the messages.
    }
  }
}
