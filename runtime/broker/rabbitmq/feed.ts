/**
 * The messages of one queue on one channel.
 *
 * @module
 */

import type { Channel, Message as AmqpMessage } from "amqplib";
import { closeChannel, type RabbitMq } from "../../engine/rabbitmq.ts";

/** Largest prefetch count of AMQP. */
const MAX_PREFETCH = 65_535;

/** A consumer. When its channel ends, the server takes back all messages that are not acknowledged. */
export class Feed {
  /** The server's name of the queue. */
  readonly queue: string;
  /** Messages that have arrived, and were not taken yet. */
  readonly arrived: AmqpMessage[] = [];
  /** Why the channel has ended. */
  ended: Error | undefined;
  readonly #channel: Channel;
  #tag = "";
  #stopping: Promise<unknown> | undefined;

  private constructor(channel: Channel, queue: string) {
    this.#channel = channel;
    this.queue = queue;
  }

  /** Starts to consume. `changed` is called when a message arrives, or the channel ends. */
  static async open(
    rabbit: RabbitMq,
    { queue, prefetch, changed }: {
      readonly queue: string;
      readonly prefetch: number;
      readonly changed: () => void;
    },
  ): Promise<Feed> {
    const channel = await rabbit.channel();
    const feed = new Feed(channel, queue);
    const end = (why: Error): void => {
      feed.ended ??= why;
      feed.arrived.length = 0;
      changed();
    };
    channel.on("error", end).on("close", () => end(new Error("the connection is lost")));
    try {
      await channel.prefetch(Math.min(prefetch, MAX_PREFETCH));
      const consuming = channel.consume(queue, (message) => {
        if (message === null) {
          end(new Error("the queue was deleted, or its node is away"));
          return void closeChannel(channel);
        }
        feed.arrived.push(message);
        changed();
      });
      feed.#tag = (await rabbit.inTime(consuming)).consumerTag;
      return feed;
    } catch (error) {
      void closeChannel(channel);
      throw error;
    }
  }

  /** Resolves when no more messages arrive. Those that have arrived stay reserved. */
  async stop(): Promise<void> {
    await (this.#stopping ??= this.#channel.cancel(this.#tag).catch(() => {}));
  }

  /** Asks the server for one message, if it has any. */
  async fetch(): Promise<AmqpMessage | undefined> {
    return this.arrived.shift() ?? (await this.#channel.get(this.queue) || undefined);
  }

  /** Removes a message from the queue. */
  ack(message: AmqpMessage): void {
    if (this.ended === undefined) this.#channel.ack(message);
  }

  /** Gives a message back: to the queue, or else to its dead letter exchange. */
  reject(message: AmqpMessage, { requeue }: { readonly requeue: boolean }): void {
    if (this.ended === undefined) this.#channel.reject(message, requeue);
  }

  /** Closes the channel, after the acknowledgements that were sent. */
  close(): Promise<void> {
    this.ended ??= new Error("the subscription was closed");
    return closeChannel(this.#channel);
  }
}
