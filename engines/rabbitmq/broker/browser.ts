/**
 * Reads queues without consuming them.
 *
 * @module
 */

import { Semaphore } from "../../../runtime/base/util/semaphore.ts";
import type { Channel, Message as AmqpMessage } from "amqplib";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { AMQP_REPLY_CODES, closeChannel, replyCodeOf } from "../client/rabbitmq.ts";
import type { OutgoingAmqpMessage } from "./message.ts";
import { CLASSIC_QUEUE_OPTIONS, type RabbitBrokerContext } from "./topology.ts";

/** How long to wait for the lock while another process is reading the queues, in ms. */
const LOCK_TIMEOUT = 30_000;
/** The delay between attempts to take the lock, and between polls of a queue's message count, in ms. */
const POLL_INTERVAL = 20;
/**
 * How long a reader waits for requeued messages to reappear in their queue, in ms. If none reappears for this long, the
 * remaining messages are assumed to have expired.
 */
const REQUEUE_TIMEOUT = 500;
/**
 * How many messages of a quorum queue are replaced by copies at a time. The number is small because a channel holds
 * back its acknowledgements while 32 are pending, and drops them when it closes.
 */
const REPLACE_BATCH_SIZE = 16;

/** The messages that were taken and must be put back, each with the name of its queue. */
type TakenMessages = Map<AmqpMessage, string>;

/** The queues to browse, and how to copy their messages. */
export interface BrowseOptions {
  /** The queues, in the order in which they are read. */
  readonly queues: readonly string[];
  /** Returns a copy that can replace a message in its queue. */
  readonly copy: (message: AmqpMessage) => OutgoingAmqpMessage;
}

/** A cursor over the messages of the queues that are being browsed. */
export interface BrowseCursor {
  /** The number of messages in the queues when browsing began. */
  readonly count: number;
  /** Returns the next message, or `undefined` after the last message. */
  next(): Promise<AmqpMessage | undefined>;
  /** Deletes a message, so that it is not put back into its queue. */
  delete(message: AmqpMessage): void;
}

/**
 * Reads the messages of queues without removing them. AMQP can only take messages and put them back, and other readers
 * do not see them in between. So only one process reads at a time. The lock is an exclusive consumer on an empty queue,
 * and is released when its connection ends.
 */
export class QueueBrowser {
  readonly #context: RabbitBrokerContext;
  readonly #browses = new Semaphore(1);

  constructor(context: RabbitBrokerContext) {
    this.#context = context;
  }

  /** Calls `read` with a cursor over the messages of some queues. Returns `undefined` if none of the queues exists. */
  browse<T>(options: BrowseOptions, read: (cursor: BrowseCursor) => Promise<T> | T): Promise<T | undefined> {
    return this.#browses.run(() => this.#browse(options, read)).catch((error) => {
      throw this.#context.rabbit.error(`read the queue "${options.queues[0]}"`, error);
    });
  }

  async #browse<T>(
    { queues, copy }: BrowseOptions,
    read: (cursor: BrowseCursor) => Promise<T> | T,
  ): Promise<T | undefined> {
    const existingQueues: string[] = [];
    for (const queue of queues) {
      if (await this.#context.rabbit.find((channel) => channel.checkQueue(queue))) existingQueues.push(queue);
    }
    if (existingQueues.length === 0) return undefined;
    const channel = await this.#acquireLock();
    const takenMessages: TakenMessages = new Map();
    const messages = takeAll(channel, existingQueues, takenMessages);
    try {
      return await read({
        count: await countMessages(channel, existingQueues),
        next: async () => (await messages.next()).value,
        delete(message) {
          takenMessages.delete(message);
          channel.ack(message);
        },
      });
    } finally {
      await this.#putBack(channel, takenMessages, copy).finally(() => closeChannel(channel));
    }
  }

  async #putBack(channel: Channel, takenMessages: TakenMessages, copy: BrowseOptions["copy"]): Promise<void> {
    const { clock } = this.#context;
    // If the queue counts deliveries, replace the messages with copies. An operator may have created a quorum queue,
    // which drops a message that was requeued too often.
    const countsDeliveries = takenMessages.keys().some(({ properties }) =>
      properties.headers?.["x-delivery-count"] !== undefined
    );
    if (countsDeliveries) return await this.#replaceWithCopies(channel, takenMessages, copy);
    if (takenMessages.size === 0) return;
    const queues = [...new Set(takenMessages.values())];
    let count = await countMessages(channel, queues);
    const expectedCount = count + takenMessages.size;
    channel.nackAll(true);
    // Wait until the requeued messages are back. A queue reports its count before it has all of them back, so the next
    // reader would see too few.
    for (
      let deadline = clock.now() + REQUEUE_TIMEOUT;
      clock.now() < deadline;
      await sleep(clock, POLL_INTERVAL)
    ) {
      const previousCount = count;
      count = await countMessages(channel, queues);
      if (count >= expectedCount) return;
      if (count > previousCount) deadline = clock.now() + REQUEUE_TIMEOUT;
    }
  }

  async #replaceWithCopies(
    channel: Channel,
    takenMessages: TakenMessages,
    copy: BrowseOptions["copy"],
  ): Promise<void> {
    const { direct } = this.#context;
    const remainingMessages = [...takenMessages];
    while (remainingMessages.length > 0) {
      const results = await Promise.allSettled(
        remainingMessages.splice(0, REPLACE_BATCH_SIZE).map(async ([message, queue]) => {
          await direct.send(queue, copy(message));
          channel.ack(message);
        }),
      );
      for (const result of results) if (result.status === "rejected") throw result.reason;
    }
  }

  async #acquireLock(): Promise<Channel> {
    const { rabbit, writer, names, clock } = this.#context;
    const lockQueue = names.internalName("lock");
    for (const deadline = clock.now() + LOCK_TIMEOUT;;) {
      const channel = await rabbit.channel();
      try {
        await channel.consume(lockQueue, () => {}, { exclusive: true });
        return channel;
      } catch (error) {
        if (clock.now() > deadline) throw error;
        if (replyCodeOf(error) === AMQP_REPLY_CODES.missing) {
          await writer.ensure({ queue: lockQueue, options: CLASSIC_QUEUE_OPTIONS });
        } else if (/in exclusive use/.test(messageOf(error))) await sleep(clock, POLL_INTERVAL);
        else throw error;
      }
    }
  }
}

/**
 * Takes the messages of the queues, one queue after the other. From each queue it takes only as many messages as the
 * queue has when its reading begins.
 */
async function* takeAll(
  channel: Channel,
  queues: readonly string[],
  takenMessages: TakenMessages,
): AsyncGenerator<AmqpMessage, undefined> {
  for (const queue of queues) {
    for (let remainingCount = Infinity; remainingCount > 0;) {
      const message = await channel.get(queue);
      if (message === false) break;
      // Use the count from the first message. Unlike the count from a queue declaration, it includes the messages that
      // an earlier reader has just put back.
      remainingCount = remainingCount === Infinity ? message.fields.messageCount : remainingCount - 1;
      takenMessages.set(message, queue);
      yield message;
    }
  }
}

async function countMessages(channel: Channel, queues: readonly string[]): Promise<number> {
  let count = 0;
  for (const queue of queues) count += (await channel.checkQueue(queue)).messageCount;
  return count;
}
