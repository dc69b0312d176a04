/**
 * The messages of one queue on one channel.
 *
 * @module
 */

import type { Channel, Message as AmqpMessage } from "amqplib";
import { SETTLE } from "../../../runtime/broker/member.ts";
import { MAX_REFUSED } from "../../../runtime/broker/refusals.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import { uuid } from "../../../runtime/system/entropy.ts";
import { closeChannel } from "../client/rabbitmq.ts";
import type { Site } from "./topology.ts";

/** Largest prefetch count of AMQP. */
const MAX_PREFETCH = 65_535;

/** Options of {@link Feed}. */
export interface FeedOptions {
  /** The server's name of the queue. */
  readonly queue: string;
  /** Most messages without a result. */
  readonly prefetch: number;
  /** Called with each message. */
  readonly receive: (message: AmqpMessage) => void;
  /** Called when the channel ends. */
  readonly ended: () => void;
}

/** A consumer. When its channel ends, the server takes back all messages that are not acknowledged. */
export class Feed {
  /** The server's name of the queue. */
  readonly queue: string;
  /** Why the channel has ended. */
  ended: Error | undefined;
  readonly #channel: Channel;
  readonly #site: Site;
  readonly #options: FeedOptions;
  readonly #prefetch: number;
  /** The delivery tags of messages without a result, lowest first. */
  readonly #open = new Set<number>();
  /** Messages that are acknowledged at the end of this turn. */
  #handled: AmqpMessage[] = [];
  /** The delivery tags of open messages that wait for long, and the size of their bodies. */
  readonly #aside = new Set<number>();
  #asideBytes = 0;
  /** The current consumer, with how many of its messages are open, and how many of these are aside. */
  #consumer = { tag: "", open: 0, aside: 0 };
  #replacing: Promise<void> | undefined;
  #stopping: Promise<unknown> | undefined;
  #withholding = false;
  #closesWhenIdle = false;

  constructor(channel: Channel, site: Site, options: FeedOptions) {
    this.#site = site;
    this.#options = options;
    this.#prefetch = Math.min(options.prefetch, MAX_PREFETCH);
    this.#channel = channel;
    this.queue = options.queue;
    channel.on("error", (error) => this.#end(error)).on(
      "close",
      () => this.#end(new Error("the connection is lost")),
    );
  }

  /** Starts to consume. */
  async start(): Promise<void> {
    try {
      await this.#channel.prefetch(this.#prefetch);
      await this.#consume();
    } catch (error) {
      this.#abort(error as Error);
      throw error;
    }
  }

  async #consume(): Promise<void> {
    const consumer = { tag: `muon.${uuid(this.#site.entropy)}`, open: 0, aside: 0 };
    this.#consumer = consumer;
    await this.#site.rabbit.inTime(this.#channel.consume(this.queue, (message) => {
      if (message === null) return this.#abort(new Error("the queue was deleted, or its node is away"));
      consumer.open++;
      this.#open.add(message.fields.deliveryTag);
      this.#options.receive(message);
    }, { consumerTag: consumer.tag }));
  }

  #end(why: Error): void {
    this.ended ??= why;
    this.#options.ended();
  }

  #abort(why: Error): void {
    this.#end(why);
    void closeChannel(this.#channel);
  }

  /** Lets another message come in place of one that stays reserved for long, within {@link MAX_REFUSED}. */
  setAside({ fields: { deliveryTag, consumerTag }, content }: AmqpMessage): void {
    if (this.#aside.has(deliveryTag) || !this.#open.has(deliveryTag)) return;
    if (this.#aside.size >= MAX_REFUSED.events || this.#asideBytes >= MAX_REFUSED.bytes) return;
    this.#aside.add(deliveryTag);
    this.#asideBytes += content.length;
    if (consumerTag === this.#consumer.tag) this.#consumer.aside++;
    this.#makeRoom();
  }

  /** The prefetch of a consumer cannot change, but a new consumer has all of it, and the old one's messages stay reserved. */
  #makeRoom(): void {
    const isNeeded = 2 * this.#consumer.aside >= this.#prefetch &&
      this.#open.size - this.#aside.size < this.#prefetch;
    if (!isNeeded || (this.#replacing ?? this.#stopping ?? this.ended) !== undefined) return;
    // The new consumer begins first, as a queue may be deleted with its last consumer.
    this.#replacing = this.#cancel(() => this.#consume()).then(() => {
      this.#replacing = undefined;
      this.#makeRoom();
    }, (error) => this.#abort(error));
  }

  /** Resolves when no more messages arrive. Those that have arrived stay reserved. */
  async stop(): Promise<void> {
    await (this.#stopping ??= this.#replacing?.then(() => this.#cancel()) ?? this.#cancel());
  }

  /**
   * A quorum queue counts a message as delivered if it is on its way when its consumer is canceled. None is on its way
   * while the prefetch is used up, so acknowledgements wait until then, or until the queue seems empty.
   */
  async #cancel(justBefore?: () => Promise<void>): Promise<void> {
    const consumer = this.#consumer;
    const { clock } = this.#site;
    const until = clock.now() + SETTLE.most;
    this.#withholding = true;
    for (let before = -1; this.ended === undefined && clock.now() < until;) {
      const unacknowledged = consumer.open +
        this.#handled.filter(({ fields }) => fields.consumerTag === consumer.tag).length;
      if (unacknowledged >= this.#prefetch || unacknowledged === before) break;
      // The response comes after the queue has seen all earlier acknowledgements.
      const state = await this.#channel.checkQueue(this.queue).catch((): undefined => undefined);
      // With a backlog, a pause in the deliveries only means that the server is slow.
      before = state?.messageCount ? -1 : unacknowledged;
      await sleep(clock, SETTLE.quiet);
    }
    await justBefore?.();
    await this.#channel.cancel(consumer.tag).catch(() => {});
    this.#withholding = false;
    this.#flush();
  }

  /** Asks the server for one message, if it has any. */
  async fetch(): Promise<AmqpMessage | undefined> {
    const message = await this.#channel.get(this.queue) || undefined;
    if (message !== undefined) this.#open.add(message.fields.deliveryTag);
    return message;
  }

  /** Removes a message from the queue. */
  ack(message: AmqpMessage): void {
    if (!this.#settle(message)) return;
    if (this.#handled.push(message) > 1) return;
    this.#site.platform.endOfTurn(() => this.#withholding || this.#flush());
  }

  /** Gives a message back: to the queue, or else to its dead letter exchange. */
  reject(message: AmqpMessage, { requeue }: { readonly requeue: boolean }): void {
    if (!this.#settle(message) || this.ended !== undefined) return;
    this.#channel.reject(message, requeue);
    if (!this.#withholding) this.#flush();
  }

  /** Notes that a message has a result. Returns whether it was open. */
  #settle({ fields: { deliveryTag, consumerTag }, content }: AmqpMessage): boolean {
    if (!this.#open.delete(deliveryTag)) return false;
    const wasAside = this.#aside.delete(deliveryTag);
    if (wasAside) this.#asideBytes -= content.length;
    if (consumerTag !== this.#consumer.tag) return true;
    this.#consumer.open--;
    if (wasAside) this.#consumer.aside--;
    return true;
  }

  /** Closes the channel now if all its messages have a result, and otherwise later. */
  async closeWhenIdle(): Promise<void> {
    if (this.#open.size === 0) await this.close();
    else this.#closesWhenIdle = true;
  }

  /** Closes the channel, after the acknowledgements that were sent. */
  close(): Promise<void> {
    this.#acknowledge();
    this.ended ??= new Error("the subscription was closed");
    return closeChannel(this.#channel);
  }

  #flush(): void {
    this.#acknowledge();
    if (this.#closesWhenIdle) void this.closeWhenIdle();
    else this.#makeRoom();
  }

  /** Each acknowledgement is an entry in the queue's log, so one stands for all messages before the first open one. */
  #acknowledge(): void {
    const handled = this.#handled;
    this.#handled = [];
    if (this.ended !== undefined) return;
    const [firstOpen = Infinity] = this.#open;
    let last: AmqpMessage | undefined;
    try {
      for (const message of handled) {
        const tag = message.fields.deliveryTag;
        if (tag > firstOpen) this.#channel.ack(message);
        else if (last === undefined || tag > last.fields.deliveryTag) last = message;
      }
      if (last !== undefined) this.#channel.ack(last, true);
    } catch {
      // The connection is closing, and the server delivers them again.
    }
  }
}
