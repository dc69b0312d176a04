/**
 * A delivered message, and what can become of it. AMQP cannot change a message, so a retry or a dead letter is a copy.
 * The original is acknowledged when the server has confirmed the copy.
 *
 * @module
 */

import type { Message as AmqpMessage } from "amqplib";
import { type Message, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { uniqueIdOf } from "../../../runtime/broker/event_identity.ts";
import type { OwnReserved } from "../../../runtime/broker/member.ts";
import type { Timer } from "../../../runtime/system/clock.ts";
import { compressionOf, decompressed } from "./content_encoding.ts";
import type { Feed } from "./feed.ts";
import type { RabbitLetters } from "./letters.ts";
import {
  copyOf,
  countIn,
  deathsOf,
  decodeEvent,
  dueOf,
  formerKeysOf,
  NOTES,
  type Outgoing,
  topicOf,
  withoutCopied,
} from "./message.ts";
import type { RetryQueues } from "./retries.ts";
import { type Tally, tallyOf } from "./tally.ts";
import { type Site, STEPS } from "./topology.ts";

/** By how much the clocks of two processes may differ before a retry seems early, in ms. */
const SKEW = 1_000;

/** Where the messages of one channel come from. */
export interface Origin {
  /** The server. */
  readonly site: Site;
  /** The channel. */
  readonly feed: Feed;
  /** The dead letters. */
  readonly letters: RabbitLetters;
  /** The subscription's queue. */
  readonly queue: string | undefined;
  /** The retry queues. */
  readonly retries: RetryQueues;
  /** Passes a message to the subscription of its topic. */
  readonly dispatch: (delivered: Delivered) => void;
  /** Messages that no subscription holds, and that wait in this process. */
  readonly waiting: Map<Delivered, Timer>;
  /** The copying of messages that no subscription holds. The channel must stay open for it. */
  readonly copying: Set<Promise<void>>;
  /** Number of events that were dropped because a subscription without a queue has ended. */
  dropped: number;
  /** Resolves when the messages that were not taken are handed over. */
  handingOver?: Promise<void>;
}

/** A message that a channel has delivered. After the channel has ended, the server delivers it again, whatever is done. */
export class Delivered implements OwnReserved {
  topic!: string;
  message!: Message;
  unreadable: string | undefined;
  attempt: number;
  begin: (() => Promise<void>) | undefined;
  wasRejected = false;
  readonly #received: AmqpMessage;
  /** The message without what its producer has copied from another message. */
  #raw!: AmqpMessage;
  readonly #origin: Origin;
  /** Whether it was delivered before without a result, and `attempt` does not count that yet. */
  #interrupted: boolean;
  #compression: ReturnType<typeof compressionOf>;
  #tally: Tally | undefined;

  constructor(received: AmqpMessage, origin: Origin) {
    this.#received = received;
    this.#origin = origin;
    this.#read(received);
    this.#interrupted = received.fields.redelivered;
    this.attempt = countIn(this.#raw, NOTES.attempt) ?? 1;
  }

  #read(received: AmqpMessage): void {
    const { envelope } = this.#origin.site;
    const raw = this.#raw = envelope === "external" ? withoutCopied(received) : received;
    this.topic = topicOf(raw);
    this.message = decodeEvent(this.topic, raw, envelope);
    this.#compression = compressionOf(raw.properties.contentEncoding);
  }

  /** Whether its channel has ended, so that the server delivers it again. */
  get isLost(): boolean {
    return this.#origin.feed.ended !== undefined;
  }

  /**
   * Whether its dead letter is a rejection. It is never copied then: a copy has the queue's name as its routing key, for
   * which the dead letter exchange may have no binding.
   */
  get #isRejected(): boolean {
    return this.#origin.site.rejects === true && this.#origin.queue !== undefined;
  }

  /** Whether a handler can get it without {@link Delivered.prepare}. */
  get isPrepared(): boolean {
    return !this.#interrupted && this.#compression === undefined;
  }

  /** Whether its routing key is a topic. It is none if it is empty, or if the message was sent straight to the queue. */
  get hasTopic(): boolean {
    return this.#isTopic(this.topic);
  }

  #isTopic(key: string): boolean {
    return key !== "" && key !== this.#origin.feed.queue;
  }

  /** Whether it is for a subscription. If only a further routing key or `Micro-Topic` matches, that becomes its topic. */
  claim(matches: (topic: string) => boolean): boolean {
    if (matches(this.topic)) return true;
    const { CC, "Micro-Topic": named } = this.#raw.properties.headers ?? {};
    const topic = [CC, this.hasTopic ? [] : named].flat().find((key) =>
      typeof key === "string" && matches(key)
    );
    this.topic = topic ?? this.topic;
    return topic !== undefined;
  }

  /**
   * Gives it back a routing key that an exchange for dead letters has replaced: the oldest that `matches`. Returns whether
   * one does. A message that has left this queue without a topic has none again.
   */
  restoreTopic(matches: (topic: string) => boolean): boolean {
    const received = this.#received;
    const topic = formerKeysOf(received).find(matches);
    const [keyInQueue] = formerKeysOf(received, this.#origin.feed.queue);
    const hadNoTopic = keyInQueue !== undefined && !this.#isTopic(keyInQueue);
    const routingKey = topic ?? (hadNoTopic && this.hasTopic ? keyInQueue : undefined);
    if (routingKey === undefined) return false;
    // It is read again, because its id counts only under the routing key of its topic.
    this.#read({ ...received, fields: { ...received.fields, routingKey } });
    this.topic = routingKey;
    return topic !== undefined;
  }

  /** Makes it a dead letter as soon as it is taken, because no subscription has its topic. */
  markAsStray(): void {
    const { feed: { queue }, site: { names } } = this.#origin;
    // As an external topic, ">" would send the service's own events to this exchange, too.
    const advice = names.isExternal
      ? "list that key, or a pattern for it, as an external topic, and subscribe to it"
      : 'for all routing keys, as of a fanout exchange, subscribe to ">"';
    this.unreadable = this.hasTopic
      ? `the queue "${queue}" is also bound to "${this.topic}", which this subscription does not handle; ${advice}`
      : `its routing key names none of the topics that share the queue "${queue}"`;
  }

  /** Passes it to its subscription, unless it is a retry that a policy's `message-ttl` has sent back early. */
  arrive(): void {
    const due = dueOf(this.#raw);
    const rest = due === undefined ? 0 : due - this.#origin.site.clock.wall();
    // In a full retry queue, it would push out the next retry.
    if (rest > SKEW && deathsOf(this.#raw)[0]?.reason !== "maxlen") this.defer(Math.min(rest, STEPS.at(-1)!));
    else this.#origin.dispatch(this);
  }

  /** Postpones a message that no subscription holds. */
  defer(delay: number): void {
    void this.#inBackground(this.#recount().then(() => this.postpone(delay)));
  }

  /** Looks for its subscription again after `delay` ms. */
  dispatchAfter(delay: number): void {
    this.#wait(delay, () => this.#origin.dispatch(this));
  }

  /** Gives back a message that no handler has begun. */
  handOver(): Promise<void> {
    const { waiting } = this.#origin;
    waiting.get(this)?.cancel();
    waiting.delete(this);
    return this.#inBackground(this.#recount().then(() => this.release({ begun: false })));
  }

  /** Counts its interrupted deliveries, and decompresses its body. */
  async prepare(): Promise<void> {
    await this.#recount();
    const format = this.#compression;
    this.#compression = undefined;
    if (format === undefined || this.unreadable !== undefined) return;
    const result = await decompressed(this.message, { format, limit: this.#origin.site.maxMessage });
    if (typeof result === "string") this.unreadable = result;
    else this.message = result;
  }

  /** Adds the interrupted deliveries to `attempt`. */
  async #recount(): Promise<void> {
    if (!this.#interrupted || this.isLost) return;
    this.#interrupted = false;
    const { site, feed } = this.#origin;
    const event = uniqueIdOf(this.topic, this.message);
    const tally = this.#tally = await tallyOf(site, `${feed.queue} ${this.attempt} ${event}`);
    this.attempt += tally === undefined ? countIn(this.#raw, "x-delivery-count") ?? 1 : 1 + tally.count;
    this.begin = tally?.add;
  }

  done(): void {
    const { feed } = this.#origin;
    feed.ack(this.#raw);
    if (feed.ended === undefined) this.#tally?.delete();
  }

  retry(delay: number): Promise<void> {
    return this.#deliverAfter(delay, this.attempt + 1);
  }

  postpone(delay: number): Promise<void> {
    return this.#deliverAfter(delay, this.attempt);
  }

  async #deliverAfter(delay: number, attempt: number): Promise<void> {
    const { feed, retries, dispatch } = this.#origin;
    try {
      if (!this.#isRejected) return await this.#replace(() => retries.store(this.#copy(attempt), delay));
    } catch {
      // The retry queues report the refusal. The retry still happens: the message waits here.
    }
    this.attempt = attempt;
    this.begin = undefined;
    if (this.#origin.handingOver !== undefined) return await this.handOver();
    feed.setAside(this.#raw);
    const append = (): void => void this.#inBackground(this.#append(attempt).catch(() => dispatch(this)));
    this.#wait(delay, this.#isRejected ? () => dispatch(this) : append);
  }

  #wait(delay: number, then: () => void): void {
    const { site, waiting } = this.#origin;
    const timer = site.clock.after(delay, () => {
      waiting.delete(this);
      if (!this.isLost) then();
    }, { background: true });
    waiting.set(this, timer);
  }

  #inBackground(work: Promise<void>): Promise<void> {
    const { copying } = this.#origin;
    // The work fails only if the channel is closing, and the server then delivers the message again.
    const done: Promise<void> = work.catch(() => {}).finally(() => copying.delete(done));
    copying.add(done);
    return done;
  }

  async giveUp(reason: string, attempts: number = this.attempt): Promise<void> {
    if (this.#isRejected) {
      this.#reject();
      return void (this.isLost || this.#tally?.delete());
    }
    try {
      await this.#replace(() => this.#bury(reason, attempts));
    } catch (error) {
      this.#origin.feed.setAside(this.#raw);
      throw error;
    }
  }

  async release({ begun }: { readonly begun: boolean }): Promise<void> {
    const origin = this.#origin;
    if (origin.queue !== undefined) return await this.#requeue(this.attempt + (begun ? 1 : 0));
    // Without a queue, a message is also released after the process has stood still.
    if (origin.handingOver === undefined) return await this.#requeue(this.attempt);
    try {
      if (!begun) {
        return await this.#replace(() => this.#bury("its subscription was closed", this.attempt - 1));
      }
    } catch {
      // It is counted below.
    }
    origin.dropped++;
    this.done();
  }

  /** Puts the message at the end of its queue. If that fails, the server takes it back, and counts the delivery. */
  async #requeue(attempt: number): Promise<void> {
    const { feed, handingOver } = this.#origin;
    // Otherwise it could come back here.
    if (handingOver !== undefined) await feed.stop();
    const giveBack = (): void => feed.reject(this.#raw, { requeue: true });
    await (this.#isRejected ? giveBack() : this.#append(attempt).catch(giveBack));
  }

  #append(attempt: number): Promise<void> {
    const { site, feed } = this.#origin;
    return this.#replace(() => site.direct.send(feed.queue, this.#copy(attempt)));
  }

  #bury(reason: string, attempts: number): Promise<void> {
    const { letters, queue, feed } = this.#origin;
    return letters.bury(this.#raw, { topic: this.topic, queue, source: feed.queue, attempts, reason });
  }

  #copy(attempt: number): Outgoing {
    return copyOf(this.#raw, { [NOTES.topic]: this.topic, [NOTES.attempt]: attempt });
  }

  async #replace(copy: () => Promise<unknown>): Promise<void> {
    const { feed, site: { log } } = this.#origin;
    if (feed.ended !== undefined) return;
    try {
      await copy();
      this.done();
    } catch (error) {
      if (!(error instanceof RefusedMessage)) throw error;
      // Another client may write larger headers than amqplib. The server can still move the message.
      log.error("event cannot be copied, and goes to the dead letter exchange of its queue", {
        topic: this.topic,
        id: this.message.id,
        error,
      });
      this.#reject();
    }
  }

  #reject(): void {
    this.wasRejected = true;
    this.#origin.feed.reject(this.#raw, { requeue: false });
  }
}
