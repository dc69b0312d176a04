/**
 * Reads queues without consuming them.
 *
 * @module
 */

import type { Channel, Message as AmqpMessage } from "amqplib";
import { messageOf } from "../../../runtime/model/errors.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import { closeChannel, codeOf, CODES } from "../client/rabbitmq.ts";
import type { Outgoing } from "./message.ts";
import { CLASSIC, type Site } from "./topology.ts";

/** How long to wait for another process that reads, in ms. */
const PATIENCE = 30_000;
/** Pause before the next attempt to take the lock, in ms. */
const PAUSE = 20;
/** How long a queue may get none of its messages back before they count as expired, in ms. */
const RETURN = 500;
/**
 * Messages of a quorum queue that are replaced at a time. A channel holds back its acknowledgements while 32 are
 * pending, and drops them when it closes.
 */
const BATCH = 16;

/** The messages that must go back, each with its queue. */
type Taken = Map<AmqpMessage, string>;

/** What is read. */
export interface Browsed {
  /** The queues, in the order in which they are read. */
  readonly queues: readonly string[];
  /** Returns a copy that can take the place of a message. */
  readonly copy: (message: AmqpMessage) => Outgoing;
}

/** The messages that are being read. */
export interface Page {
  /** Their number when the reading began. */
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

  /** Calls `read` with the messages of some queues. Returns `undefined` if none of them exists. */
  browse<T>(browsed: Browsed, read: (page: Page) => Promise<T> | T): Promise<T | undefined> {
    const result = this.#last.then(() => this.#browse(browsed, read)).catch((error) => {
      throw this.#site.rabbit.error(`read the queue "${browsed.queues[0]}"`, error);
    });
    this.#last = result.catch(() => {});
    return result;
  }

  async #browse<T>({ queues, copy }: Browsed, read: (page: Page) => Promise<T> | T): Promise<T | undefined> {
    const found: string[] = [];
    for (const queue of queues) {
      if (await this.#site.rabbit.find((channel) => channel.checkQueue(queue))) found.push(queue);
    }
    if (found.length === 0) return undefined;
    const channel = await this.#lock();
    const taken: Taken = new Map();
    const messages = takeAll(channel, found, taken);
    try {
      return await read({
        count: await countOf(channel, found),
        next: async () => (await messages.next()).value,
        delete(message) {
          taken.delete(message);
          channel.ack(message);
        },
      });
    } finally {
      await this.#putBack(channel, taken, copy).finally(() => closeChannel(channel));
    }
  }

  async #putBack(channel: Channel, taken: Taken, copy: Browsed["copy"]): Promise<void> {
    const { clock } = this.#site;
    // An operator may have created a quorum queue, which drops a message that was put back too often.
    const isCounted = taken.keys().some(({ properties }) =>
      properties.headers?.["x-delivery-count"] !== undefined
    );
    if (isCounted) return await this.#replace(channel, taken, copy);
    if (taken.size === 0) return;
    const queues = [...new Set(taken.values())];
    let count = await countOf(channel, queues);
    const expected = count + taken.size;
    channel.nackAll(true);
    // A queue tells its count before it has all messages back, and the next reader would see too few.
    for (let deadline = clock.now() + RETURN; clock.now() < deadline; await sleep(clock, PAUSE)) {
      const before = count;
      count = await countOf(channel, queues);
      if (count >= expected) return;
      if (count > before) deadline = clock.now() + RETURN;
    }
  }

  async #replace(channel: Channel, taken: Taken, copy: Browsed["copy"]): Promise<void> {
    const { direct } = this.#site;
    const left = [...taken];
    while (left.length > 0) {
      const results = await Promise.allSettled(
        left.splice(0, BATCH).map(async ([message, queue]) => {
          await direct.send(queue, copy(message));
          channel.ack(message);
        }),
      );
      for (const result of results) if (result.status === "rejected") throw result.reason;
    }
  }

  async #lock(): Promise<Channel> {
    const { rabbit, writer, names, clock } = this.#site;
    const lock = names.own("lock");
    for (const deadline = clock.now() + PATIENCE;;) {
      const channel = await rabbit.channel();
      try {
        await channel.consume(lock, () => {}, { exclusive: true });
        return channel;
      } catch (error) {
        if (clock.now() > deadline) throw error;
        if (codeOf(error) === CODES.missing) await writer.ensure({ queue: lock, options: CLASSIC });
        else if (/in exclusive use/.test(messageOf(error))) await sleep(clock, PAUSE);
        else throw error;
      }
    }
  }
}

/** Takes the messages that each queue has when its turn comes. */
async function* takeAll(
  channel: Channel,
  queues: readonly string[],
  taken: Taken,
): AsyncGenerator<AmqpMessage, undefined> {
  for (const queue of queues) {
    for (let left = Infinity; left > 0;) {
      const message = await channel.get(queue);
      if (message === false) break;
      // Unlike a declaration, this count includes what an earlier reader has just put back.
      left = left === Infinity ? message.fields.messageCount : left - 1;
      taken.set(message, queue);
      yield message;
    }
  }
}

async function countOf(channel: Channel, queues: readonly string[]): Promise<number> {
  let count = 0;
  for (const queue of queues) count += (await channel.checkQueue(queue)).messageCount;
  return count;
}
