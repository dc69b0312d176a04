/**
 * Stores the dead letters of all topics in one queue.
 *
 * @module
 */

import type { Message as AmqpMessage } from "amqplib";
import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import { type EnvelopeRule, isOutage } from "../../../runtime/broker/native.ts";
import { LetterNotRemoved, type LetterStore, type StoredLetter } from "../../../runtime/broker/rules.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import type { BrowseCursor, QueueBrowser } from "./browser.ts";
import {
  COPY_HEADERS,
  copyOf,
  countHeaderOf,
  deathRecordsOf,
  decodeEvent,
  type OutgoingAmqpMessage,
  topicOf,
} from "./message.ts";
import type { TargetQueue } from "./queue_writer.ts";
import { CLASSIC_QUEUE_OPTIONS, type RabbitBrokerContext } from "./topology.ts";
import { ExpiringWarnings, FIND_POLICY_ADVICE } from "./warnings.ts";

/** How long the number of dead letters is cached, in ms. */
const SIZE_CACHE_TTL = 5_000;

/** The delay before trying again to create the queue of expired dead letters after the server has refused that, in ms. */
const REFUSAL_RETRY_DELAY = 300_000;

/** Why a message became a dead letter, and which queue it came from. */
export interface DeadLetterDetails extends Pick<DeadLetter, "topic" | "queue" | "attempts" | "reason"> {
  /** The server's name of the queue that the message came from. */
  readonly source: string;
}

/**
 * The dead-letter store on RabbitMQ, which all processes share. No queue argument can override a policy's
 * `message-ttl`. So the server moves expired dead letters to a second queue, and subscribers move them back.
 */
export class RabbitDeadLetters implements LetterStore {
  /** The name of the dead-letter queue. */
  readonly queue: string;
  /** Warnings about policies that delete dead letters. */
  readonly warnings: ExpiringWarnings;
  readonly #deadLetterQueue: TargetQueue;
  readonly #expiredQueue: TargetQueue;
  readonly #context: RabbitBrokerContext;
  readonly #browser: QueueBrowser;
  #size = 0;
  /** Whether the dead-letter queue had messages at the last check. */
  #hadDeadLetters = false;
  /** When to try again to create the queue of expired dead letters, on the monotonic clock. */
  #expiredRefusedUntil = -Infinity;
  #countedAt = -Infinity;
  /** How many writes of dead letters this process has begun, and how many of them have ended. */
  readonly #writeCounts = { begun: 0, ended: 0 };

  constructor(context: RabbitBrokerContext, browser: QueueBrowser) {
    this.queue = context.names.internalName("dead");
    this.warnings = new ExpiringWarnings(context.clock);
    // Set `x-overflow` to refuse new messages, because by default a queue at a policy's max-length drops its oldest
    // message.
    const options = {
      ...CLASSIC_QUEUE_OPTIONS,
      arguments: { ...CLASSIC_QUEUE_OPTIONS.arguments, "x-overflow": "reject-publish" },
    };
    this.#expiredQueue = { queue: context.names.internalName("expired"), options };
    this.#deadLetterQueue = {
      queue: this.queue,
      options: { ...options, deadLetterExchange: "", deadLetterRoutingKey: this.#expiredQueue.queue },
    };
    this.#context = context;
    this.#browser = browser;
  }

  get size(): number {
    if (this.#context.clock.now() - this.#countedAt > SIZE_CACHE_TTL) this.refreshSize().catch(() => {});
    return this.#size;
  }

  async refreshSize(): Promise<void> {
    const { ended } = this.#writeCounts;
    this.#countedAt = this.#context.clock.now();
    const hasQueues = await this.#read(() => true);
    if (!hasQueues && this.#writeCounts.begun === ended) this.#size = 0;
  }

  /**
   * Creates the dead-letter queue and the queue of expired dead letters if they are missing. Returns how many dead
   * letters have expired.
   */
  async ensure(): Promise<number> {
    const { rabbit, writer, clock } = this.#context;
    const queueCounts = await writer.ensure(this.#deadLetterQueue);
    if (queueCounts === undefined && this.#hadDeadLetters) {
      const text =
        `dead letters were lost, as an operator or a policy with "expires" has deleted the queue "${this.queue}"`;
      this.warnings.set("lost", `${text}. ${FIND_POLICY_ADVICE}`);
    }
    this.#hadDeadLetters = queueCounts !== undefined && queueCounts.messageCount > 0;
    if (clock.now() < this.#expiredRefusedUntil) return 0;
    try {
      return (await writer.ensure(this.#expiredQueue))?.messageCount ?? 0;
    } catch (error) {
      // Tolerate a refusal, because an operator who creates the queues may have left out the queue of expired dead
      // letters.
      if (isOutage(rabbit.error("create a queue", error))) throw error;
      this.#expiredRefusedUntil = clock.now() + REFUSAL_RETRY_DELAY;
      return 0;
    }
  }

  /** Accesses both queues so that they do not expire, and moves expired dead letters back to the dead-letter queue. */
  async keepAlive(): Promise<void> {
    if (await this.ensure() === 0) return;
    await this.#browse([this.#expiredQueue.queue], async (cursor) => {
      for (let message; (message = await cursor.next());) {
        if (!this.#isDiscarded(message)) {
          const text =
            `a policy with "message-ttl" deletes the dead letters in "${this.queue}" while no subscriber runs`;
          this.warnings.set("ttl", `${text}: exempt the queue. ${FIND_POLICY_ADVICE}`);
          await this.#context.writer.store(
            copyOfDeadLetter(message, this.queue, this.#context.envelope),
            this.#deadLetterQueue,
          );
        }
        cursor.delete(message);
      }
    });
  }

  /** Stores a message as a dead letter. */
  async bury(message: AmqpMessage, { topic, attempts, ...details }: DeadLetterDetails): Promise<void> {
    const { clock, entropy } = this.#context;
    const copy = copyOf(message, {
      [COPY_HEADERS.topic]: topic,
      [COPY_HEADERS.attempt]: attempts,
      [COPY_HEADERS.letter]: { ...details, id: uuid(entropy), time: Math.floor(clock.wall()) },
    });
    this.#writeCounts.begun++;
    try {
      await this.#context.writer.store(copy, this.#deadLetterQueue);
      this.#size++;
    } finally {
      this.#writeCounts.ended++;
    }
  }

  /**
   * Yields the dead letters, oldest first. It reads all of them before it yields any, so that the lock is not held
   * while the caller works.
   */
  async *list(): AsyncGenerator<StoredLetter, void> {
    const deadLetters: StoredLetter[] = [];
    await this.#read(async (cursor) => {
      for (let message; (message = await cursor.next());) {
        if (!this.#isDiscarded(message)) {
          deadLetters.push(deadLetterOf(message, this.queue, this.#context.envelope));
        }
      }
    });
    // Sort by time, because a dead letter that was replaced by a copy has lost its position in the queue.
    yield* deadLetters.sort((a, b) => a.letter.time - b.letter.time);
  }

  async remove(id: string): Promise<boolean> {
    return await this.#findAndDelete(id, () => true) ?? false;
  }

  async redrive(id: string, deadLetter: DeadLetter): Promise<"delivered" | "missing" | "closed"> {
    let isSent = false;
    const wasDeleted = await this.#findAndDelete(id, async (message) => {
      const { source, letter: { topic } } = deadLetterOf(message, this.queue);
      isSent = source !== "" &&
        await this.#context.direct.send(source, copyOf(message, { [COPY_HEADERS.topic]: topic }));
      return isSent;
    }).catch((error) => {
      throw isSent ? new LetterNotRemoved(deadLetter.message.id, error) : error;
    });
    return wasDeleted === undefined ? "missing" : wasDeleted ? "delivered" : "closed";
  }

  /**
   * Finds a dead letter, and deletes it if `use` returns `true`. Returns the result of `use`, or `undefined` if no dead
   * letter has the id.
   */
  async #findAndDelete(
    id: string,
    use: (message: AmqpMessage) => Promise<boolean> | boolean,
  ): Promise<boolean | undefined> {
    const wasDeleted = await this.#read(async (cursor) => {
      for (let message; (message = await cursor.next());) {
        if (deadLetterOf(message, this.queue, this.#context.envelope).id !== id) continue;
        if (!await use(message)) return false;
        cursor.delete(message);
        return true;
      }
    });
    if (wasDeleted) this.#size = Math.max(0, this.#size - 1);
    return wasDeleted;
  }

  #read<T>(read: (cursor: BrowseCursor) => Promise<T> | T): Promise<T | undefined> {
    const { ended } = this.#writeCounts;
    return this.#browse([this.queue, this.#expiredQueue.queue], (cursor) => {
      // Update the size only if no dead letter was being stored in the meantime, because the count may or may not
      // include that dead letter.
      if (this.#writeCounts.begun === ended) this.#size = cursor.count;
      return read(cursor);
    });
  }

  #browse<T>(
    queues: readonly string[],
    read: (cursor: BrowseCursor) => Promise<T> | T,
  ): Promise<T | undefined> {
    return this.#browser.browse({
      queues,
      copy: (message) => copyOfDeadLetter(message, this.queue, this.#context.envelope),
    }, read);
  }

  /**
   * Whether an operator has discarded a dead letter by rejecting it. A rejection also moves it to the queue of expired
   * dead letters.
   */
  #isDiscarded(message: AmqpMessage): boolean {
    return deathRecordsOf(message).some(({ queue, reason }) => queue === this.queue && reason === "rejected");
  }
}

/**
 * Returns a copy of a stored dead letter that decodes to the same dead letter, but lacks the headers that the server
 * has added.
 */
function copyOfDeadLetter(
  stored: AmqpMessage,
  deadQueue: string,
  envelope: EnvelopeRule | undefined,
): OutgoingAmqpMessage {
  const { id, source, letter: { topic, queue, attempts, reason, time } } = deadLetterOf(
    stored,
    deadQueue,
    envelope,
  );
  return copyOf(stored, {
    [COPY_HEADERS.topic]: topic,
    [COPY_HEADERS.attempt]: attempts,
    [COPY_HEADERS.letter]: { id, queue, source, reason, time },
  });
}

/**
 * Decodes a dead letter that muon has stored, or a message that the server has dead-lettered itself, as after its
 * delivery limit.
 */
function deadLetterOf(
  stored: AmqpMessage,
  deadQueue: string,
  envelope?: EnvelopeRule,
): StoredLetter & { readonly source: string } {
  const { headers = {} } = stored.properties;
  const deathRecord = Object(deathRecordsOf(stored).find(({ queue }) => queue !== deadQueue));
  const { id, queue, source = deathRecord.queue ?? "", reason, time } = Object(headers[COPY_HEADERS.letter]);
  const key: unknown = headers[COPY_HEADERS.topic] ?? deathRecord["routing-keys"]?.[0];
  const topic = typeof key === "string" ? key : topicOf(stored);
  const message = decodeEvent(topic, stored, envelope);
  const deadLetter: DeadLetter = {
    topic,
    queue: id === undefined ? deathRecord.queue : queue,
    message,
    attempts: countHeaderOf(stored, COPY_HEADERS.attempt) ?? 1,
    reason: String(reason ?? `RabbitMQ has given it up: ${deathRecord.reason ?? "for no known reason"}`),
    time: Number(time ?? deathRecord.time?.value * 1_000) || 0,
  };
  return {
    id: String(id ?? `${message.id} ${source} ${deadLetter.time}`),
    source: String(source),
    letter: deadLetter,
  };
}
