/**
 * A delivered message, and the ways to settle it. AMQP cannot change a message, so a retry or a dead letter is a copy.
 * The original is acknowledged when the server has confirmed the copy.
 *
 * @module
 */

import type { Message as AmqpMessage } from "amqplib";
import { type Message, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { uniqueIdOf } from "../../../runtime/broker/rules.ts";
import type { InternalReserved } from "../../../runtime/broker/create_broker.ts";
import type { Timer } from "../../../runtime/base/system/clock.ts";
import { compressionOf, decompressMessage } from "./content_encoding.ts";
import type { ChannelConsumer } from "./feed.ts";
import type { RabbitDeadLetters } from "./dead_letters.ts";
import {
  COPY_HEADERS,
  copyOf,
  countHeaderOf,
  deathRecordsOf,
  decodeEvent,
  formerRoutingKeysOf,
  type OutgoingAmqpMessage,
  retryDueTimeOf,
  topicOf,
  withoutCopiedMetadata,
} from "./message.ts";
import type { RetryQueues } from "./retries.ts";
import { type AttemptCounter, openAttemptCounter } from "./attempt_counter.ts";
import { type RabbitBrokerContext, RETRY_QUEUE_DELAYS } from "./topology.ts";

/**
 * The tolerated difference between the clocks of two processes, in ms. A retry counts as early only if it arrives more
 * than this before its due time.
 */
const MAX_CLOCK_SKEW = 1_000;

/** The channel that messages are delivered on, and the state that its deliveries share. */
export interface DeliveryChannel {
  /** The connections and settings of the broker. */
  readonly site: RabbitBrokerContext;
  /** The consumer of the channel. */
  readonly feed: ChannelConsumer;
  /** The dead-letter store. */
  readonly deadLetters: RabbitDeadLetters;
  /** The name of the subscription's queue, or `undefined` for a subscription without a queue. */
  readonly queue: string | undefined;
  /** The retry queues. */
  readonly retries: RetryQueues;
  /** Passes a message to the subscription of its topic. */
  readonly dispatch: (delivered: RabbitDelivery) => void;
  /** The messages that wait in this process and that no subscription holds, each with its timer. */
  readonly waiting: Map<RabbitDelivery, Timer>;
  /**
   * The pending operations that copy messages which no subscription holds. The channel must stay open until they
   * finish.
   */
  readonly pendingCopies: Set<Promise<void>>;
  /** The number of events that were dropped because a subscription without a queue has ended. */
  dropped: number;
  /** Set when the subscription stops. It resolves when all messages that no handler has taken are back on the server. */
  handingOver?: Promise<void>;
}

/**
 * A message that a channel has delivered. Once the channel has ended, the server redelivers the message, no matter how
 * it is settled here.
 */
export class RabbitDelivery implements InternalReserved {
  topic!: string;
  message!: Message;
  unreadable: string | undefined;
  attempt: number;
  begin: (() => Promise<void>) | undefined;
  wasRejected = false;
  readonly #receivedMessage: AmqpMessage;
  /** The AMQP message, without the headers that its producer has copied from another message. */
  #rawMessage!: AmqpMessage;
  readonly #deliveryChannel: DeliveryChannel;
  /** Whether an earlier delivery of the message ended without a result, and `attempt` does not count that delivery yet. */
  #hasUncountedInterruption: boolean;
  #compression: ReturnType<typeof compressionOf>;
  #attemptCounter: AttemptCounter | undefined;

  constructor(received: AmqpMessage, origin: DeliveryChannel) {
    this.#receivedMessage = received;
    this.#deliveryChannel = origin;
    this.#decodeMessage(received);
    this.#hasUncountedInterruption = received.fields.redelivered;
    this.attempt = countHeaderOf(this.#rawMessage, COPY_HEADERS.attempt) ?? 1;
  }

  #decodeMessage(received: AmqpMessage): void {
    const { envelope } = this.#deliveryChannel.site;
    const rawMessage = this.#rawMessage = envelope === "external"
      ? withoutCopiedMetadata(received)
      : received;
    this.topic = topicOf(rawMessage);
    this.message = decodeEvent(this.topic, rawMessage, envelope);
    this.#compression = compressionOf(rawMessage.properties.contentEncoding);
  }

  /** Whether the message's channel has ended, so that the server will redeliver the message. */
  get isLost(): boolean {
    return this.#deliveryChannel.feed.ended !== undefined;
  }

  /**
   * Whether the message is dead-lettered by rejecting it. Such a message is never copied, because a copy has the
   * queue's name as its routing key, for which the dead letter exchange may have no binding.
   */
  get #deadLettersByRejecting(): boolean {
    return this.#deliveryChannel.site.rejects === true && this.#deliveryChannel.queue !== undefined;
  }

  /** Whether the message can be passed to a handler without calling {@link RabbitDelivery.prepare} first. */
  get isPrepared(): boolean {
    return !this.#hasUncountedInterruption && this.#compression === undefined;
  }

  /**
   * Whether the message's routing key is a topic. It is not if the key is empty, or if the message was sent directly to
   * the queue.
   */
  get hasTopic(): boolean {
    return this.#isTopic(this.topic);
  }

  #isTopic(key: string): boolean {
    return key !== "" && key !== this.#deliveryChannel.feed.queue;
  }

  /**
   * Returns whether the message matches a subscription. If only an additional routing key in `CC`, or the header
   * `Micro-Topic`, matches, then that key becomes the message's topic.
   */
  claim(matches: (topic: string) => boolean): boolean {
    if (matches(this.topic)) return true;
    const { CC, "Micro-Topic": topicHeader } = this.#rawMessage.properties.headers ?? {};
    const topic = [CC, this.hasTopic ? [] : topicHeader].flat().find((key) =>
      typeof key === "string" && matches(key)
    );
    this.topic = topic ?? this.topic;
    return topic !== undefined;
  }

  /**
   * Restores a routing key that a dead letter exchange has replaced: the oldest former key that `matches`. Returns
   * whether a former key matches. If none does, and the message had no topic when it left this queue, it has no topic
   * again.
   */
  restoreTopic(matches: (topic: string) => boolean): boolean {
    const receivedMessage = this.#receivedMessage;
    const topic = formerRoutingKeysOf(receivedMessage).find(matches);
    const [keyInQueue] = formerRoutingKeysOf(receivedMessage, this.#deliveryChannel.feed.queue);
    const hadNoTopic = keyInQueue !== undefined && !this.#isTopic(keyInQueue);
    const routingKey = topic ?? (hadNoTopic && this.hasTopic ? keyInQueue : undefined);
    if (routingKey === undefined) return false;
    // Decode the message again, because its id is valid only under the routing key of its own topic.
    this.#decodeMessage({ ...receivedMessage, fields: { ...receivedMessage.fields, routingKey } });
    this.topic = routingKey;
    return topic !== undefined;
  }

  /**
   * Marks the message as unreadable because no subscription has its topic. It then becomes a dead letter as soon as it
   * is taken.
   */
  markAsStray(): void {
    const { feed: { queue }, site: { names } } = this.#deliveryChannel;
    // Do not advise ">" for an external exchange: as an external topic, ">" would send the service's own events to that
    // exchange too.
    const advice = names.isExternal
      ? "list that key, or a pattern for it, as an external topic, and subscribe to it"
      : 'for all routing keys, as of a fanout exchange, subscribe to ">"';
    this.unreadable = this.hasTopic
      ? `the queue "${queue}" is also bound to "${this.topic}", which this subscription does not handle; ${advice}`
      : `its routing key names none of the topics that share the queue "${queue}"`;
  }

  /**
   * Passes the message to its subscription. A retry that a policy's `message-ttl` has sent back too early is postponed
   * again instead.
   */
  dispatchWhenDue(): void {
    const dueAt = retryDueTimeOf(this.#rawMessage);
    const remainingDelay = dueAt === undefined ? 0 : dueAt - this.#deliveryChannel.site.clock.wall();
    // Do not postpone a retry that a full retry queue has pushed out, because it would then push out the next retry.
    if (remainingDelay > MAX_CLOCK_SKEW && deathRecordsOf(this.#rawMessage)[0]?.reason !== "maxlen") {
      this.defer(Math.min(remainingDelay, RETRY_QUEUE_DELAYS.at(-1)!));
    } else this.#deliveryChannel.dispatch(this);
  }

  /** Postpones a message that no subscription holds. */
  defer(delay: number): void {
    void this.#inBackground(this.#countInterruptedDeliveries().then(() => this.postpone(delay)));
  }

  /** Tries again to find the message's subscription after `delay` ms. */
  dispatchAfter(delay: number): void {
    this.#wait(delay, () => this.#deliveryChannel.dispatch(this));
  }

  /** Returns a message to the server when no handler has begun to handle it. */
  handOver(): Promise<void> {
    const { waiting } = this.#deliveryChannel;
    waiting.get(this)?.cancel();
    waiting.delete(this);
    return this.#inBackground(this.#countInterruptedDeliveries().then(() => this.release({ begun: false })));
  }

  /** Counts the message's interrupted deliveries, and decompresses its body. */
  async prepare(): Promise<void> {
    await this.#countInterruptedDeliveries();
    const format = this.#compression;
    this.#compression = undefined;
    if (format === undefined || this.unreadable !== undefined) return;
    const result = await decompressMessage(this.message, {
      format,
      limit: this.#deliveryChannel.site.maxMessage,
    });
    if (typeof result === "string") this.unreadable = result;
    else this.message = result;
  }

  /** Adds the interrupted deliveries to `attempt`. */
  async #countInterruptedDeliveries(): Promise<void> {
    if (!this.#hasUncountedInterruption || this.isLost) return;
    this.#hasUncountedInterruption = false;
    const { site: context, feed } = this.#deliveryChannel;
    const eventId = uniqueIdOf(this.topic, this.message);
    const attemptCounter = this.#attemptCounter = await openAttemptCounter(
      context,
      `${feed.queue} ${this.attempt} ${eventId}`,
    );
    this.attempt += attemptCounter === undefined
      ? countHeaderOf(this.#rawMessage, "x-delivery-count") ?? 1
      : 1 + attemptCounter.count;
    this.begin = attemptCounter?.add;
  }

  done(): void {
    const { feed } = this.#deliveryChannel;
    feed.ack(this.#rawMessage);
    if (feed.ended === undefined) this.#attemptCounter?.delete();
  }

  retry(delay: number): Promise<void> {
    return this.#deliverAfter(delay, this.attempt + 1);
  }

  postpone(delay: number): Promise<void> {
    return this.#deliverAfter(delay, this.attempt);
  }

  async #deliverAfter(delay: number, attempt: number): Promise<void> {
    const { feed, retries, dispatch } = this.#deliveryChannel;
    try {
      if (!this.#deadLettersByRejecting) {
        return await this.#replaceWithCopy(() => retries.store(this.#createCopy(attempt), delay));
      }
    } catch {
      // If the retry cannot be stored, the message waits in this process instead. The retry queues have already
      // reported the refusal.
    }
    this.attempt = attempt;
    this.begin = undefined;
    if (this.#deliveryChannel.handingOver !== undefined) return await this.handOver();
    feed.setAside(this.#rawMessage);
    const appendCopy = (): void =>
      void this.#inBackground(this.#appendCopyToQueue(attempt).catch(() => dispatch(this)));
    this.#wait(delay, this.#deadLettersByRejecting ? () => dispatch(this) : appendCopy);
  }

  #wait(delay: number, callback: () => void): void {
    const { site: context, waiting } = this.#deliveryChannel;
    const timer = context.clock.after(delay, () => {
      waiting.delete(this);
      if (!this.isLost) callback();
    }, { background: true });
    waiting.set(this, timer);
  }

  #inBackground(work: Promise<void>): Promise<void> {
    const { pendingCopies } = this.#deliveryChannel;
    // Ignore errors. The work fails only if the channel is closing, and the server then redelivers the message.
    const task: Promise<void> = work.catch(() => {}).finally(() => pendingCopies.delete(task));
    pendingCopies.add(task);
    return task;
  }

  async giveUp(reason: string, attempts: number = this.attempt): Promise<void> {
    if (this.#deadLettersByRejecting) {
      this.#rejectMessage();
      return void (this.isLost || this.#attemptCounter?.delete());
    }
    try {
      await this.#replaceWithCopy(() => this.#storeDeadLetter(reason, attempts));
    } catch (error) {
      this.#deliveryChannel.feed.setAside(this.#rawMessage);
      throw error;
    }
  }

  async release({ begun }: { readonly begun: boolean }): Promise<void> {
    const deliveryChannel = this.#deliveryChannel;
    if (deliveryChannel.queue !== undefined) return await this.#requeue(this.attempt + (begun ? 1 : 0));
    // Requeue the message if the subscription is still running. Without a queue, a message is also released after the
    // process has been frozen.
    if (deliveryChannel.handingOver === undefined) return await this.#requeue(this.attempt);
    try {
      if (!begun) {
        return await this.#replaceWithCopy(() =>
          this.#storeDeadLetter("its subscription was closed", this.attempt - 1)
        );
      }
    } catch {
      // If the dead letter cannot be stored, the event is counted as dropped below.
    }
    deliveryChannel.dropped++;
    this.done();
  }

  /**
   * Puts a copy of the message at the end of its queue. If that fails, the message is rejected back to the server,
   * which counts the delivery.
   */
  async #requeue(attempt: number): Promise<void> {
    const { feed, handingOver } = this.#deliveryChannel;
    // Stop consuming first, because the message could otherwise be delivered to this channel again.
    if (handingOver !== undefined) await feed.stop();
    const rejectAndRequeue = (): void => feed.reject(this.#rawMessage, { requeue: true });
    await (this.#deadLettersByRejecting
      ? rejectAndRequeue()
      : this.#appendCopyToQueue(attempt).catch(rejectAndRequeue));
  }

  #appendCopyToQueue(attempt: number): Promise<void> {
    const { site: context, feed } = this.#deliveryChannel;
    return this.#replaceWithCopy(() => context.direct.send(feed.queue, this.#createCopy(attempt)));
  }

  #storeDeadLetter(reason: string, attempts: number): Promise<void> {
    const { deadLetters, queue, feed } = this.#deliveryChannel;
    return deadLetters.bury(this.#rawMessage, {
      topic: this.topic,
      queue,
      source: feed.queue,
      attempts,
      reason,
    });
  }

  #createCopy(attempt: number): OutgoingAmqpMessage {
    return copyOf(this.#rawMessage, { [COPY_HEADERS.topic]: this.topic, [COPY_HEADERS.attempt]: attempt });
  }

  async #replaceWithCopy(storeCopy: () => Promise<unknown>): Promise<void> {
    const { feed, site: { log } } = this.#deliveryChannel;
    if (feed.ended !== undefined) return;
    try {
      await storeCopy();
      this.done();
    } catch (error) {
      if (!(error instanceof RefusedMessage)) throw error;
      // Reject a message that cannot be copied, so that the server moves it instead. Another client may have written
      // larger headers than amqplib can send.
      log.error("event cannot be copied, and goes to the dead letter exchange of its queue", {
        topic: this.topic,
        id: this.message.id,
        error,
      });
      this.#rejectMessage();
    }
  }

  #rejectMessage(): void {
    this.wasRejected = true;
    this.#deliveryChannel.feed.reject(this.#rawMessage, { requeue: false });
  }
}
