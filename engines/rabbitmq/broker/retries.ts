/**
 * The queues in which retries wait until they expire, and the server moves them back.
 *
 * @module
 */

import type { Channel } from "amqplib";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import type { Directory } from "./directory.ts";
import { copyOf, countIn, delayed, dueOf, NOTES, type Outgoing, topicOf } from "./message.ts";
import { exclusive, isDenied, quorum, type Site, stepOf } from "./topology.ts";
import { FIND_POLICY, Warnings } from "./warnings.ts";

/** How long the warning about a refused retry outlasts the retry's delay, in ms. */
const WARNING_OUTLASTS = 60_000;
/** How long a queue that has not responded is left alone, in ms. */
const SILENT_FOR = 10_000;
/** Queues for shorter delays are empty before another member could take them over, in ms. */
const LISTED_FROM = 8_192;

/** A retry queue that may have messages. */
interface InUse {
  /** Resolves when the queue can take messages. */
  readonly ready: Promise<unknown>;
  /** Number of messages that are being stored. */
  storing: number;
  /** When the last retry that this process has stored is due, by the clock. */
  lastDue: number;
}

/** Options of {@link RetryQueues}. */
export interface RetryOptions {
  /** The server's name of the queue that the retries return to. */
  readonly source: string;
  /** Whether that queue ends with its connection. */
  readonly isExclusive: boolean;
  /** The list of queues. */
  readonly directory: Directory;
}

/**
 * The retry queues of one queue. They have no consumer, so a policy with `expires` deletes them with their messages,
 * unless they are used. Publishing is no use, and for a quorum queue neither is declaring: only taking a message is.
 */
export class RetryQueues {
  /** The queues that this process has used. */
  readonly names: Set<string> = new Set();
  /** Refusals and losses. */
  readonly warnings: Warnings;
  readonly #site: Site;
  readonly #options: RetryOptions;
  readonly #inUse = new Map<string, InUse>();

  constructor(site: Site, options: RetryOptions) {
    this.warnings = new Warnings(site.clock);
    this.#site = site;
    this.#options = options;
  }

  /**
   * Stores a message that returns to its queue after `delay` ms.
   *
   * @throws {RefusedMessage} If the message is too large. Any other error also becomes a warning.
   */
  async store(message: Outgoing, delay: number): Promise<void> {
    const queue = this.#nameFor(delay);
    try {
      await this.#storeIn(queue, message, delay);
      this.warnings.clear(queue);
    } catch (error) {
      if (error instanceof RefusedMessage) throw error;
      const text = `a retry cannot be stored, so its event waits in the subscriber: ${
        MuonError.from(error).detail
      }`;
      this.warnings.set(queue, text, delay + WARNING_OUTLASTS);
      throw error;
    }
  }

  /** Keeps a queue that another member has filled, until it is empty. */
  adopt(queue: string): void {
    this.#use(queue);
    this.names.add(queue);
  }

  /** Uses each queue that may have messages, so that it does not expire. */
  async keep(): Promise<void> {
    for (const [queue, inUse] of [...this.#inUse]) {
      await inUse.ready.then(() => this.#keep(queue, inUse)).catch((error) => {
        // After any other failure the next round tries again, and `store` reports a queue that goes on failing.
        if (isDenied(error)) this.#inUse.delete(queue);
      });
    }
  }

  #nameFor(delay: number): string {
    return this.#site.names.retries(this.#options.source, stepOf(delay));
  }

  async #storeIn(queue: string, message: Outgoing, delay: number): Promise<void> {
    const { writer, clock } = this.#site;
    const { source, isExclusive, directory } = this.#options;
    const inUse = this.#use(queue);
    inUse.storing++;
    try {
      await inUse.ready;
      const options = (isExclusive ? exclusive : quorum)(source);
      await writer.store(delayed(message, { delay, now: clock.wall() }), { queue, options });
      inUse.lastDue = Math.max(inUse.lastDue, clock.now() + delay);
    } finally {
      inUse.storing--;
    }
    if (this.names.has(queue)) return;
    this.names.add(queue);
    if (isExclusive || stepOf(delay) < LISTED_FROM) return;
    // The retry is stored. A list that cannot be written was logged when the queue was created.
    await directory.add({ name: queue, source }).catch(() => {});
  }

  #use(queue: string): InUse {
    const known = this.#inUse.get(queue);
    if (known !== undefined) return known;
    const { clock, rabbit } = this.#site;
    let request: Promise<void> | undefined;
    const ready = this.#find((channel) => request = prepare(channel, queue)).catch((error) => {
      // The account may be allowed to write to a queue that it may not read.
      if (isDenied(error)) return;
      // A request without a response keeps its channel, so the next request waits until it has ended.
      void Promise.allSettled([request]).then(() =>
        clock.after(SILENT_FOR, () => this.#inUse.delete(queue), { background: true })
      );
      throw rabbit.error(`use the queue "${queue}"`, error);
    });
    ready.catch(() => {});
    const inUse = { ready, storing: 0, lastDue: -Infinity };
    this.#inUse.set(queue, inUse);
    return inUse;
  }

  async #keep(queue: string, inUse: InUse): Promise<void> {
    const { clock } = this.#site;
    const { lastDue } = inUse;
    const hasMessages = await this.#find(async (channel) =>
      this.#options.isExclusive
        ? (await channel.checkQueue(queue)).messageCount > 0
        : await this.#renewFirst(channel, queue)
    );
    if (hasMessages === undefined) {
      this.names.delete(queue);
      if (lastDue > clock.now()) {
        const text =
          `retries were lost, as an operator or a policy with "expires" has deleted the queue "${queue}"`;
        this.warnings.set("lost", `${text}. ${FIND_POLICY}`);
      }
    }
    // A queue also seems empty while another member renews its only message.
    const isOver = hasMessages === undefined || (!hasMessages && lastDue < clock.now());
    if (isOver && inUse.storing === 0 && inUse.lastDue === lastDue) this.#inUse.delete(queue);
  }

  /**
   * Takes the first message, and stores a copy for the rest of its delay: putting the message back would count against
   * the queue's limit of deliveries. Returns whether there was a message.
   */
  async #renewFirst(channel: Channel, queue: string): Promise<boolean> {
    const first = await channel.get(queue);
    if (first === false) return false;
    const due = dueOf(first);
    const whole = Number(first.properties.expiration ?? 0);
    const rest = due === undefined ? whole : Math.max(0, Math.min(whole, due - this.#site.clock.wall()));
    const copy = copyOf(first, {
      [NOTES.topic]: topicOf(first),
      [NOTES.attempt]: countIn(first, NOTES.attempt) ?? 1,
    });
    // Behind messages with longer delays, the copy would be late.
    const target = first.fields.messageCount === 0 ? queue : this.#nameFor(rest);
    await this.#storeIn(target, copy, rest).catch((error) =>
      target === queue ? Promise.reject(error) : this.#storeIn(queue, copy, rest)
    );
    channel.ack(first);
    return true;
  }

  /** The server ends a connection that takes from a queue without a leader, which must not interrupt all handlers. */
  #find<T>(check: (channel: Channel) => Promise<T>): Promise<T | undefined> {
    const { rabbit, publishing } = this.#site;
    if (this.#options.isExclusive) return rabbit.find(check);
    if (publishing.blocked === undefined) return publishing.find(check);
    return Promise.reject(publishing.error("store a retry", `it is ${publishing.blocked}`, "full"));
  }
}

/**
 * Uses a queue if it is empty, as it may be about to expire. This also finds a queue without a leader, which would block
 * the channel on which all copies are confirmed.
 */
async function prepare(channel: Channel, queue: string): Promise<void> {
  const { messageCount } = await channel.checkQueue(queue);
  const message = messageCount === 0 && await channel.get(queue);
  if (message) channel.reject(message, true);
}
