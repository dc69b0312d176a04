/**
 * Reads queues without consuming them.
 *
 * @module
 */

import type { Channel, Message as AmqpMessage } from "amqplib";
import { closeChannel, codeOf, CODES } from "../../engine/rabbitmq.ts";
import { messageOf } from "../../model/errors.ts";
import { sleep } from "../../system/clock.ts";
import { CLASSIC, ensureQueue, type Site } from "./topology.ts";

/** How long to wait for another process that reads, in ms. */
const PATIENCE = 30_000;
/** Pause before the next attempt to take the lock, in ms. */
const PAUSE = 20;

/** A queue that is being read. */
export interface Page {
  /** Number of its messages when the reading began. */
  readonly count: number;
  /** Returns the next of these messages. */
  next(): Promise<AmqpMessage | undefined>;
  /** Deletes a message. */
  delete(message: AmqpMessage): void;
}

/**
 * AMQP can only take messages and put them back, and meanwhile others do not see them. So one process reads at a time:
 * the exclusive consumer of an empty queue, which is a lock that ends with its connection.
 */
export class Browser {
  readonly #site: Site;
  #last: Promise<unknown> = Promise.resolve();

  constructor(site: Site) {
    this.#site = site;
  }

  /** Calls `read` with the messages of a queue. Returns `undefined` if there is no such queue. */
  browse<T>(queue: string, read: (page: Page) => Promise<T> | T): Promise<T | undefined> {
    const result = this.#last.then(() => this.#browse(queue, read)).catch((error) => {
      throw this.#site.rabbit.error(`read the queue "${queue}"`, error);
    });
    this.#last = result.catch(() => {});
    return result;
  }

  async #browse<T>(queue: string, read: (page: Page) => Promise<T> | T): Promise<T | undefined> {
    const { rabbit } = this.#site;
    if (!await rabbit.find((channel) => channel.checkQueue(queue))) return undefined;
    const channel = await this.#lock();
    try {
      const { messageCount: count } = await channel.checkQueue(queue);
      let left = count;
      const result = await read({
        count,
        next: async () => left-- > 0 && await channel.get(queue) || undefined,
        delete: (message) => channel.ack(message),
      });
      if (left === count) return result;
      channel.nackAll(true);
      // The queue responds after it has the messages back.
      await channel.checkQueue(queue);
      return result;
    } finally {
      await closeChannel(channel);
    }
  }

  async #lock(): Promise<Channel> {
    const { rabbit, names, clock } = this.#site;
    const lock = names.own("lock");
    for (const deadline = clock.now() + PATIENCE;;) {
      const channel = await rabbit.channel();
      try {
        await channel.consume(lock, () => {}, { exclusive: true });
        return channel;
      } catch (error) {
        if (clock.now() > deadline) throw error;
        if (codeOf(error) === CODES.missing) await ensureQueue(rabbit, lock, CLASSIC);
        else if (/in exclusive use/.test(messageOf(error))) await sleep(clock, PAUSE);
        else throw error;
      }
    }
  }
}
