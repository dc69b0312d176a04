/**
 * Passes each message of a queue to the subscription of its topic.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { RabbitDelivery } from "./delivered.ts";
import type { ChannelConsumer } from "./feed.ts";
import { matcherOf, patternsOverlap } from "./names.ts";

/**
 * The grace period after a subscription has started or stopped, in ms. During this time, the other subscriptions of its
 * service may still start or stop too.
 */
const GRACE_PERIOD = 2_000;
/** How often a message without a subscription is dispatched again during the grace period, in ms. */
const REDISPATCH_INTERVAL = 100;
/**
 * How long a message is postponed if its subscription has stopped in this process, in ms. Another process may still
 * have that subscription.
 */
const ABSENT_SUBSCRIPTION_DELAY = 1_000;

/** A queue that continues to exist after its subscriptions have ended. */
export interface NamedQueue {
  /** The queue's name on the server. */
  readonly name: string;
  /** Whether subscriptions to different topics may share the queue. */
  readonly isShared: boolean;
}

/** A subscription to which the dispatcher passes messages. */
export interface Recipient {
  /** The subscription's topic or pattern. */
  readonly topic: string;
  /** Whether the subscription has stopped taking messages. */
  readonly stopped: boolean;
  /** Passes a message to the subscription. A stopped subscription returns the message to the queue. */
  accept(delivered: RabbitDelivery): void;
}

/**
 * Dispatches the messages of one queue on the server among this process's subscriptions. This is needed because a queue
 * can have several bindings, and the server sends any message to any consumer.
 */
export class QueueDispatcher {
  readonly #clock: Clock;
  readonly #queue: NamedQueue | undefined;
  readonly #recipients = new Set<Recipient>();
  /** A match function for each topic or pattern that has ever had a subscription here. */
  readonly #topicMatchers = new Map<string, (topic: string) => boolean>();
  /** The channels of ended subscriptions. They stay open while other subscriptions still handle their messages. */
  readonly #lingeringFeeds = new Set<ChannelConsumer>();
  #graceEndsAt = -Infinity;

  /** @param queue The queue, or `undefined` for a subscription without a queue. */
  constructor(clock: Clock, queue?: NamedQueue) {
    this.#clock = clock;
    this.#queue = queue;
  }

  /**
   * Adds a subscription.
   *
   * @throws {TypeError} If an event could match both this subscription and an existing subscription to another topic.
   */
  add(recipient: Recipient): void {
    const { topic } = recipient;
    const conflictingRecipient = this.#recipients.values().find((other) =>
      other.topic !== topic && patternsOverlap(other.topic, topic)
    );
    if (conflictingRecipient !== undefined) {
      throw new TypeError(
        `"${conflictingRecipient.topic}" and "${topic}" would share the queue "${this.#queue?.name}" on RabbitMQ, and only one would get ` +
          "an event that both match: give them different queues, or write {topic} into ?queue=",
      );
    }
    this.#topicMatchers.set(topic, matcherOf(topic));
    this.#recipients.add(recipient);
    this.changed();
  }

  /** Records that a subscription is starting or stopping, which restarts the grace period. */
  changed(): void {
    if (this.#queue?.isShared) this.#graceEndsAt = this.#clock.now() + GRACE_PERIOD;
  }

  /** Removes a subscription. Its channel closes when no other subscription needs it to acknowledge a message. */
  async remove(recipient: Recipient, feed: ChannelConsumer | undefined): Promise<void> {
    this.#recipients.delete(recipient);
    for (const lingeringFeed of this.#lingeringFeeds) {
      if (lingeringFeed.ended !== undefined) this.#lingeringFeeds.delete(lingeringFeed);
    }
    if (feed !== undefined) this.#lingeringFeeds.add(feed);
    if (this.#recipients.size > 0 && this.#topicMatchers.size > 1) return await feed?.closeWhenIdle();
    await Promise.all(Array.from(this.#lingeringFeeds, (lingeringFeed) => lingeringFeed.close()));
  }

  /** Passes a message that the channel of `receiver` has delivered to the subscription of its topic. */
  dispatch(delivered: RabbitDelivery, receiver: Recipient): void {
    const acceptsMessage = ({ topic, stopped }: Recipient): boolean =>
      !stopped && delivered.claim(this.#topicMatchers.get(topic)!);
    const recipient = receiver.stopped || acceptsMessage(receiver)
      ? receiver
      : this.#recipients.values().find(acceptsMessage);
    if (recipient !== undefined) return recipient.accept(delivered);
    if (this.#clock.now() < this.#graceEndsAt) return delivered.dispatchAfter(REDISPATCH_INTERVAL);
    const isKnownTopic = (topic: string): boolean =>
      this.#topicMatchers.values().some((matches) => matches(topic));
    if (delivered.claim(isKnownTopic)) return delivered.defer(ABSENT_SUBSCRIPTION_DELAY);
    // A message that names no topic goes to the queue's only topic, if there is just one.
    const isUnroutable = (): boolean => delivered.hasTopic || this.#topicMatchers.size > 1;
    // Try the message's former routing keys only to keep it from becoming a dead letter, because restoring a former key
    // changes the message's id.
    if (isUnroutable() && delivered.restoreTopic(isKnownTopic)) return this.dispatch(delivered, receiver);
    if (isUnroutable()) delivered.markAsStray();
    receiver.accept(delivered);
  }
}
