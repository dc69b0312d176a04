/**
 * A delivered message, and what can become of it. AMQP cannot change a message, so a retry or a dead letter is a copy.
 * The original is acknowledged when the server has confirmed the copy.
 *
 * @module
 */

import type { Message as AmqpMessage } from "amqplib";
import { type Message, RefusedMessage } from "../broker.ts";
import { uniqueIdOf } from "../event_identity.ts";
import type { Reserved } from "../member.ts";
import type { Feed } from "./feed.ts";
import type { RabbitLetters } from "./letters.ts";
import { copyOf, countIn, decodeEvent, NOTES, type Outgoing, topicOf } from "./message.ts";
import { type Tally, tallyOf } from "./tally.ts";
import { exclusive, isDenied, quorum, type Site, STEPS, store } from "./topology.ts";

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
  /** Whether a topic is one that it has subscribed to. */
  readonly matches: (topic: string) => boolean;
  /** The retry queues that were used. */
  readonly retries: Set<string>;
  /** Number of events that were dropped because a subscription without a queue has ended. */
  dropped: number;
  /** Resolves when the messages that were not taken are handed over. */
  handingOver?: Promise<void>;
}

/** A message that a channel has delivered. After the channel has ended, the server delivers it again, whatever is done. */
export class Delivered implements Reserved {
  readonly topic: string;
  readonly message: Message;
  /** Whether it was delivered before, without a result. */
  readonly interrupted: boolean;
  readonly unreadable: string | undefined;
  attempt: number;
  begin: (() => Promise<void>) | undefined;
  readonly #raw: AmqpMessage;
  readonly #origin: Origin;
  #tally: Tally | undefined;

  constructor(raw: AmqpMessage, origin: Origin) {
    this.topic = topicOf(raw);
    this.message = decodeEvent(this.topic, raw);
    this.interrupted = raw.fields.redelivered;
    this.attempt = countIn(raw, NOTES.attempt) ?? 1;
    // Other publishers may reach the queue with any routing key.
    const isStray = raw.properties.headers?.["Micro-Topic"] === this.topic && !origin.matches(this.topic);
    this.unreadable = isStray
      ? `the queue "${origin.feed.queue}" is also bound to "${this.topic}", which this subscription does not handle`
      : undefined;
    this.#raw = raw;
    this.#origin = origin;
  }

  /** Adds the interrupted deliveries to `attempt`. */
  async recount(): Promise<void> {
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

  #deliverAfter(delay: number, attempt: number): Promise<void> {
    const { site, feed, queue, retries } = this.#origin;
    return this.#replace(async () => {
      const { body, properties } = this.#copy(attempt);
      const name = site.names.retries(feed.queue, STEPS.find((step) => step >= delay)!);
      const options = (queue === undefined ? exclusive : quorum)(feed.queue);
      retries.add(name);
      await store(site, { body, properties: { ...properties, expiration: Math.ceil(delay) } }, {
        queue: name,
        options,
      });
    }).catch((error) => {
      if (!isDenied(error)) throw error;
      // Without the right to a retry queue, the message waits here, in the place of one that could be handled.
      const again = (): void => void this.#requeue(attempt);
      site.clock.after(delay, again, { background: true });
    });
  }

  giveUp(reason: string, attempts: number = this.attempt): Promise<void> {
    return this.#replace(() => this.#bury(reason, attempts));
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
    const { site, feed, handingOver } = this.#origin;
    // Otherwise it could come back here.
    if (handingOver !== undefined) await feed.stop();
    await this.#replace(() => site.direct.send(feed.queue, this.#copy(attempt)))
      .catch(() => feed.reject(this.#raw, { requeue: true }));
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
      feed.reject(this.#raw, { requeue: false });
    }
  }
}
