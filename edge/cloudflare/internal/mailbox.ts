/**
 * The subscriptions of a Worker, each with an inbox of the messages that Cloudflare has delivered and no handler has
 * taken yet.
 *
 * @module
 */

import type { Logger } from "../../../runtime/base/log/log.ts";
import { delaySecondsOf, type QueuedEvent } from "./queued_event.ts";
import { MAX_RETRY_DELAY } from "./retry_delays.ts";

/** A message in a batch that Cloudflare Queues deliver to a Worker. */
export interface QueueMessage {
  /** The id that Cloudflare has given the message. */
  readonly id: string;
  /** The body, as it was sent. */
  readonly body: unknown;
  /** When the message was sent. */
  readonly timestamp?: Date;
  /** How often Cloudflare has delivered the message, counting from 1. */
  readonly attempts: number;
  /** Acknowledges the message, which removes it from the queue. */
  ack(): void;
  /** Leaves the message in the queue, so that Cloudflare delivers it again. */
  retry(options?: { readonly delaySeconds?: number }): void;
}

/**
 * Leaves a message in its queue because this deployment cannot handle it. The retry delay is long, because the queue
 * retries only a limited number of times.
 */
export function leaveInQueue(queueMessage: QueueMessage, error: unknown, log: Logger): void {
  const delaySeconds = delaySecondsOf(MAX_RETRY_DELAY);
  log.error("a message stays in the queue", {
    id: queueMessage.id,
    attempts: queueMessage.attempts,
    delaySeconds,
    error,
  });
  queueMessage.retry({ delaySeconds });
}

/** A message that has been received for one subscription. */
export interface ReceivedQueueMessage {
  /** The decoded event, with the attempt number of this delivery. */
  readonly queuedEvent: QueuedEvent & { readonly attempt: number };
  /** The Cloudflare message that contained the event. */
  readonly queueMessage: QueueMessage;
  /** Reports that the message has been dealt with. Call it after `ack` or `retry`. */
  readonly settled: () => void;
}

/** The inbox of one subscription: the received messages that wait for a handler. */
export class SubscriptionInbox {
  /** The topic of the subscription. */
  readonly topic: string;
  /** The name of the subscription, which is unique within its topic. */
  readonly name: string;
  /** The messages that no handler has taken yet, oldest first. */
  readonly waiting: ReceivedQueueMessage[] = [];
  /** Whether new events are sent to this subscription. */
  isOpen = true;
  /**
   * The number of messages that were sent to this subscription and have not arrived yet. It is accurate only if the
   * same isolate sends and receives them.
   */
  inTransitCount = 0;
  readonly #waitingConsumers = new Set<() => void>();

  constructor(topic: string, name: string) {
    this.topic = topic;
    this.name = name;
  }

  /** Adds a received message, and wakes a waiting consumer. */
  add(received: ReceivedQueueMessage): void {
    this.inTransitCount = Math.max(0, this.inTransitCount - 1);
    this.waiting.push(received);
    // Wake only the consumer that has waited longest, so that consumers get messages in rotation.
    this.#waitingConsumers.values().next().value?.();
  }

  /** Waits for messages, then removes and returns up to `count` of them. Returns an empty list if the signal is aborted. */
  async take(count: number, signal: AbortSignal): Promise<readonly ReceivedQueueMessage[]> {
    while (this.waiting.length === 0 && !signal.aborted && (this.isOpen || this.inTransitCount > 0)) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const wake = (): void => {
        this.#waitingConsumers.delete(wake);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      this.#waitingConsumers.add(wake);
      signal.addEventListener("abort", wake);
      await promise;
    }
    const takenMessages = signal.aborted ? [] : this.waiting.splice(0, count);
    if (this.waiting.length > 0) this.#waitingConsumers.values().next().value?.();
    return takenMessages;
  }

  /** Stops new events from being sent to this subscription, and wakes all waiting consumers. */
  close(): void {
    this.isOpen = false;
    for (const wake of [...this.#waitingConsumers]) wake();
  }
}

/** The inboxes of all subscriptions of a Worker. */
export class Mailbox {
  readonly #inboxes = new Map<string, SubscriptionInbox>();

  /** Returns the inbox of a subscription, and creates it if it does not exist. */
  open(topic: string, name: string): SubscriptionInbox {
    const inbox = this.find(topic, name) ?? new SubscriptionInbox(topic, name);
    this.#inboxes.set(`${topic} ${name}`, inbox);
    return inbox;
  }

  /** Returns the inbox of a subscription, or `undefined` if there is none. */
  find(topic: string, name: string): SubscriptionInbox | undefined {
    return this.#inboxes.get(`${topic} ${name}`);
  }

  /** Returns the open inboxes of a topic, which get its new events. */
  of(topic: string): readonly SubscriptionInbox[] {
    return [...this.#inboxes.values()].filter((inbox) => inbox.topic === topic && inbox.isOpen);
  }

  /** Closes and removes the inbox of a subscription. */
  remove(inbox: SubscriptionInbox): void {
    inbox.close();
    this.#inboxes.delete(`${inbox.topic} ${inbox.name}`);
  }
}
