/**
 * Manages retry queues. A retry waits in such a queue until it expires, and the server then moves it back to its source
 * queue.
 *
 * @module
 */

import type { Channel } from "amqplib";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { QueueDirectory } from "./directory.ts";
import {
  COPY_HEADERS,
  copyOf,
  countHeaderOf,
  type OutgoingAmqpMessage,
  retryDueTimeOf,
  topicOf,
  withRetryDelay,
} from "./message.ts";
import {
  exclusiveQueueOptions,
  isDenied,
  quorumQueueOptions,
  type RabbitBrokerContext,
  retryQueueDelayOf,
} from "./topology.ts";
import { ExpiringWarnings, FIND_POLICY_ADVICE } from "./warnings.ts";

/** How long the warning about a refused retry remains after the retry's delay has passed, in ms. */
const WARNING_EXTRA_DURATION = 60_000;
/** How long a retry queue is not tried again after it has failed to respond, in ms. */
const UNRESPONSIVE_QUEUE_BACKOFF = 10_000;
/**
 * The shortest delay whose retry queue is added to the list of queues, in ms. A queue for shorter delays is empty
 * before another consumer could take it over.
 */
const MIN_LISTED_DELAY = 8_192;

/** The state of a retry queue that may have messages. */
interface RetryQueueState {
  /** Resolves when the queue can take messages. */
  readonly ready: Promise<unknown>;
  /** The number of messages that are being stored at the moment. */
  pendingWriteCount: number;
  /** When the last retry that this process has stored is due, on the monotonic clock. */
  lastDue: number;
}

/** Options of {@link RetryQueues}. */
export interface RetryQueuesOptions {
  /** The server's name of the queue that the retries return to. */
  readonly source: string;
  /** Whether the source queue is exclusive, so that it is deleted when its connection ends. */
  readonly isExclusive: boolean;
  /** The list of queues, in which retry queues are recorded. */
  readonly directory: QueueDirectory;
}

/**
 * The retry queues of one source queue. They have no consumer, so a policy with `expires` deletes them with their
 * messages unless they are used regularly. Publishing does not count as use. For a quorum queue, declaring does not
 * count either: only taking a message does.
 */
export class RetryQueues {
  /** The names of the retry queues that this process has used. */
  readonly names: Set<string> = new Set();
  /** Warnings about retries that were refused or lost. */
  readonly warnings: ExpiringWarnings;
  readonly #context: RabbitBrokerContext;
  readonly #options: RetryQueuesOptions;
  readonly #activeQueues = new Map<string, RetryQueueState>();

  constructor(context: RabbitBrokerContext, options: RetryQueuesOptions) {
    this.warnings = new ExpiringWarnings(context.clock);
    this.#context = context;
    this.#options = options;
  }

  /**
   * Stores a message that returns to its queue after `delay` ms.
   *
   * @throws {RefusedMessage} If the message is too large. Any other error also becomes a warning.
   */
  async store(message: OutgoingAmqpMessage, delay: number): Promise<void> {
    const queue = this.#nameFor(delay);
    try {
      await this.#storeIn(queue, message, delay);
      this.warnings.clear(queue);
    } catch (error) {
      if (error instanceof RefusedMessage) throw error;
      const text = `a retry cannot be stored, so its event waits in the subscriber: ${
        MuonError.from(error).detail
      }`;
      this.warnings.set(queue, text, delay + WARNING_EXTRA_DURATION);
      throw error;
    }
  }

  /** Takes over a retry queue that another consumer has filled, and keeps it from expiring until it is empty. */
  adopt(queue: string): void {
    this.#trackQueue(queue);
    this.names.add(queue);
  }

  /** Accesses each retry queue that may have messages, so that it does not expire. */
  async keep(): Promise<void> {
    for (const [queue, state] of [...this.#activeQueues]) {
      await state.ready.then(() => this.#keepAlive(queue, state)).catch((error) => {
        // Stop tracking the queue only if access is denied. After any other failure the next round tries again, and
        // `store` reports a queue that keeps failing.
        if (isDenied(error)) this.#activeQueues.delete(queue);
      });
    }
  }

  #nameFor(delay: number): string {
    return this.#context.names.retries(this.#options.source, retryQueueDelayOf(delay));
  }

  async #storeIn(queue: string, message: OutgoingAmqpMessage, delay: number): Promise<void> {
    const { writer, clock } = this.#context;
    const { source, isExclusive, directory } = this.#options;
    const state = this.#trackQueue(queue);
    state.pendingWriteCount++;
    try {
      await state.ready;
      const options = (isExclusive ? exclusiveQueueOptions : quorumQueueOptions)(source);
      await writer.store(withRetryDelay(message, { delay, now: clock.wall() }), { queue, options });
      state.lastDue = Math.max(state.lastDue, clock.now() + delay);
    } finally {
      state.pendingWriteCount--;
    }
    if (this.names.has(queue)) return;
    this.names.add(queue);
    if (isExclusive || retryQueueDelayOf(delay) < MIN_LISTED_DELAY) return;
    // Ignore a failure, because the retry is already stored. If the list of queues cannot be written, that was logged
    // when the source queue was created.
    await directory.add({ name: queue, source }).catch(() => {});
  }

  #trackQueue(queue: string): RetryQueueState {
    const existingState = this.#activeQueues.get(queue);
    if (existingState !== undefined) return existingState;
    const { clock, rabbit } = this.#context;
    let request: Promise<void> | undefined;
    const whenReady = this.#requestForRetryQueue((channel) => request = touchIfEmpty(channel, queue)).catch(
      (error) => {
        // Tolerate a denial, because the account may be allowed to write to a queue that it may not read.
        if (isDenied(error)) return;
        // Allow the next request only after this request has ended, because a request without a response keeps its
        // channel.
        void Promise.allSettled([request]).then(() =>
          clock.after(UNRESPONSIVE_QUEUE_BACKOFF, () => this.#activeQueues.delete(queue), {
            background: true,
          })
        );
        throw rabbit.error(`use the queue "${queue}"`, error);
      },
    );
    whenReady.catch(() => {});
    const state = { ready: whenReady, pendingWriteCount: 0, lastDue: -Infinity };
    this.#activeQueues.set(queue, state);
    return state;
  }

  async #keepAlive(queue: string, state: RetryQueueState): Promise<void> {
    const { clock } = this.#context;
    const { lastDue } = state;
    const hasMessages = await this.#requestForRetryQueue(async (channel) =>
      this.#options.isExclusive
        ? (await channel.checkQueue(queue)).messageCount > 0
        : await this.#renewFirstMessage(channel, queue)
    );
    if (hasMessages === undefined) {
      this.names.delete(queue);
      if (lastDue > clock.now()) {
        const text =
          `retries were lost, as an operator or a policy with "expires" has deleted the queue "${queue}"`;
        this.warnings.set("lost", `${text}. ${FIND_POLICY_ADVICE}`);
      }
    }
    // Keep tracking an empty queue until its last retry is due, because a queue also appears empty while another
    // consumer renews its only message.
    const isFinished = hasMessages === undefined || (!hasMessages && lastDue < clock.now());
    if (isFinished && state.pendingWriteCount === 0 && state.lastDue === lastDue) {
      this.#activeQueues.delete(queue);
    }
  }

  /**
   * Uses a queue by taking its first message and storing a copy for the rest of the delay. Requeuing the message
   * instead would count against the queue's delivery limit. Returns whether the queue had a message.
   */
  async #renewFirstMessage(channel: Channel, queue: string): Promise<boolean> {
    const firstMessage = await channel.get(queue);
    if (firstMessage === false) return false;
    const dueAt = retryDueTimeOf(firstMessage);
    const fullDelay = Number(firstMessage.properties.expiration ?? 0);
    const remainingDelay = dueAt === undefined
      ? fullDelay
      : Math.max(0, Math.min(fullDelay, dueAt - this.#context.clock.wall()));
    const copy = copyOf(firstMessage, {
      [COPY_HEADERS.topic]: topicOf(firstMessage),
      [COPY_HEADERS.attempt]: countHeaderOf(firstMessage, COPY_HEADERS.attempt) ?? 1,
    });
    // If other messages wait, use the retry queue for the remaining delay. Behind messages with longer delays, the copy
    // would be late.
    const targetQueue = firstMessage.fields.messageCount === 0 ? queue : this.#nameFor(remainingDelay);
    await this.#storeIn(targetQueue, copy, remainingDelay).catch((error) =>
      targetQueue === queue ? Promise.reject(error) : this.#storeIn(queue, copy, remainingDelay)
    );
    channel.ack(firstMessage);
    return true;
  }

  /**
   * Runs a request for a retry queue, on the publishing connection unless the queue is exclusive. The server closes a
   * connection that takes from a queue without a leader, and that must not interrupt all handlers.
   */
  #requestForRetryQueue<T>(check: (channel: Channel) => Promise<T>): Promise<T | undefined> {
    const { rabbit, publishing } = this.#context;
    if (this.#options.isExclusive) return rabbit.find(check);
    if (publishing.blockedReason === undefined) return publishing.find(check);
    return Promise.reject(publishing.error("store a retry", `it is ${publishing.blockedReason}`, "full"));
  }
}

/**
 * Accesses a retry queue before its first use if it is empty, because it may be about to expire. This also detects a
 * queue without a leader, which would block the channel on which all copies are confirmed.
 */
async function touchIfEmpty(channel: Channel, queue: string): Promise<void> {
  const { messageCount } = await channel.checkQueue(queue);
  const message = messageCount === 0 && await channel.get(queue);
  if (message) channel.reject(message, true);
}
