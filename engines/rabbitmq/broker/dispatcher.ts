/**
 * Gives each message of a queue to the subscription of its topic.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";
import type { Delivered } from "./delivered.ts";
import type { Feed } from "./feed.ts";
import { matcherOf, overlap } from "./names.ts";

/** How long after one subscription has joined or left the others of its service may still follow, in ms. */
const SETTLING = 2_000;
/** Interval at which a message looks for its subscription during that time, in ms. */
const LOOK = 100;
/** Delay of a message whose subscription has left this process, in ms. Another process may still have it. */
const ABSENT = 1_000;

/** A queue that outlasts its subscriptions. */
export interface NamedQueue {
  /** The server's name. */
  readonly name: string;
  /** Whether subscriptions to other topics are to be expected. */
  readonly isShared: boolean;
}

/** A subscription. */
export interface Recipient {
  /** Its topic or pattern. */
  readonly topic: string;
  /** Whether it has stopped taking messages. */
  readonly stopped: boolean;
  /** Takes a message. After it has stopped, it gives the message back to the queue. */
  accept(delivered: Delivered): void;
}

/**
 * The subscriptions of this process to one queue on the server. A queue can have several bindings, and the server sends
 * any message to any consumer.
 */
export class Dispatcher {
  readonly #clock: Clock;
  readonly #queue: NamedQueue | undefined;
  readonly #recipients = new Set<Recipient>();
  /** The matchers of all topics that have had a subscription. */
  readonly #topics = new Map<string, (topic: string) => boolean>();
  /** Channels of former subscriptions, whose messages other subscriptions still handle. */
  readonly #lingering = new Set<Feed>();
  #settledAt = -Infinity;

  /** @param queue A subscription without a queue has none. */
  constructor(clock: Clock, queue?: NamedQueue) {
    this.#clock = clock;
    this.#queue = queue;
  }

  /**
   * Adds a subscription.
   *
   * @throws {TypeError} If an event could be for this subscription and for one to another topic.
   */
  add(recipient: Recipient): void {
    const { topic } = recipient;
    const rival = this.#recipients.values().find((other) =>
      other.topic !== topic && overlap(other.topic, topic)
    );
    if (rival !== undefined) {
      throw new TypeError(
        `"${rival.topic}" and "${topic}" would share the queue "${this.#queue?.name}" on RabbitMQ, and only one would get ` +
          "an event that both match: give them different queues, or write {topic} into ?queue=",
      );
    }
    this.#topics.set(topic, matcherOf(topic));
    this.#recipients.add(recipient);
    this.changed();
  }

  /** Notes that a subscription begins or ends. */
  changed(): void {
    if (this.#queue?.isShared) this.#settledAt = this.#clock.now() + SETTLING;
  }

  /** Removes a subscription. Its channel closes when no other subscription needs it to acknowledge a message. */
  async remove(recipient: Recipient, feed: Feed | undefined): Promise<void> {
    this.#recipients.delete(recipient);
    for (const old of this.#lingering) if (old.ended !== undefined) this.#lingering.delete(old);
    if (feed !== undefined) this.#lingering.add(feed);
    if (this.#recipients.size > 0 && this.#topics.size > 1) return await feed?.closeWhenIdle();
    await Promise.all(Array.from(this.#lingering, (lingering) => lingering.close()));
  }

  /** Passes on a message that the channel of `receiver` has delivered. */
  dispatch(delivered: Delivered, receiver: Recipient): void {
    const isFor = ({ topic, stopped }: Recipient): boolean =>
      !stopped && delivered.claim(this.#topics.get(topic)!);
    const recipient = receiver.stopped || isFor(receiver) ? receiver : this.#recipients.values().find(isFor);
    if (recipient !== undefined) return recipient.accept(delivered);
    if (this.#clock.now() < this.#settledAt) return delivered.dispatchAfter(LOOK);
    const isKnown = (topic: string): boolean => this.#topics.values().some((matches) => matches(topic));
    if (delivered.claim(isKnown)) return delivered.defer(ABSENT);
    // A message that names no topic goes to the queue's only topic, if there is just one.
    const isStray = (): boolean => delivered.hasTopic || this.#topics.size > 1;
    // A former routing key changes the message's id, so it only saves a message from becoming a dead letter.
    if (isStray() && delivered.restoreTopic(isKnown)) return this.dispatch(delivered, receiver);
    if (isStray()) delivered.markAsStray();
    receiver.accept(delivered);
  }
}
