/**
 * Stores dead letters in a compacted topic. A dead letter is the event in muon's native message format, with one
 * additional header.
 *
 * @module
 */

import type { DeadLetter, Message } from "../../../runtime/broker/broker.ts";
import { readNative, writeNative } from "../../../runtime/broker/native.ts";
import { LetterNotRemoved, type LetterStore, type StoredLetter } from "../../../runtime/broker/rules.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { EMPTY } from "../../../runtime/base/util/bytes.ts";
import { isRefusal, type KafkaError } from "./connections.ts";
import type { KafkaQueueId } from "./names.ts";
import { type KafkaRecord, recordHeaderOf } from "./records.ts";
import type { CompactedTable } from "./table.ts";

/** The header that holds a dead letter's topic, queue, attempts and reason, as JSON. */
const DEAD_LETTER_HEADER = "Muon-Letter";
/**
 * How long further writes fail immediately after the server has refused a dead letter, in ms. This keeps thousands of
 * dead letters from each sending a request.
 */
const REFUSAL_CACHE_TTL = 1_000;
/** A key that no dead letter has. Deleting this key tests whether the account may write to the topic. */
const WRITE_CHECK_KEY = "muon.write-check";

/** The dead-letter store on Kafka, which all processes share. */
export class KafkaDeadLetters implements LetterStore {
  readonly #table: CompactedTable;
  readonly #resend: (queueId: KafkaQueueId, message: Message) => Promise<boolean>;
  readonly #clock: Clock;
  #cachedRefusal: { readonly error: KafkaError; readonly until: number } | undefined;

  /** @param resend Sends a message to one queue. Returns `false` if the queue does not exist. */
  constructor(
    table: CompactedTable,
    clock: Clock,
    resend: (queueId: KafkaQueueId, message: Message) => Promise<boolean>,
  ) {
    this.#table = table;
    this.#clock = clock;
    this.#resend = resend;
  }

  get size(): number {
    return this.#table.size;
  }

  refreshSize(): Promise<void> {
    return this.#table.refresh();
  }

  /** Stores a dead letter, and replaces an existing dead letter with the same id. */
  async add(id: string, { topic, queue, attempts, reason, message }: DeadLetter): Promise<void> {
    if (this.#cachedRefusal !== undefined && this.#clock.now() < this.#cachedRefusal.until) {
      throw this.#cachedRefusal.error;
    }
    const { header, body } = writeNative(topic, message);
    const metadata = JSON.stringify({ topic, queue, attempts, reason });
    try {
      await this.#table.put({ key: id, header: { ...header, [DEAD_LETTER_HEADER]: metadata }, body });
    } catch (error) {
      if (isRefusal(error)) this.#cachedRefusal = { error, until: this.#clock.now() + REFUSAL_CACHE_TTL };
      throw error;
    }
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    for await (const record of this.#table.list()) {
      const deadLetter = deadLetterOf(record);
      if (deadLetter !== undefined) yield { id: record.key!, letter: deadLetter };
    }
  }

  async remove(id: string): Promise<boolean> {
    if (await this.#table.get(id) === undefined) return false;
    await this.#delete(id);
    return true;
  }

  async redrive(
    id: string,
    { topic, queue, message }: DeadLetter,
  ): Promise<"delivered" | "missing" | "closed"> {
    if (await this.#table.get(id) === undefined) return "missing";
    if (queue === undefined) {
      throw new MuonError(
        "failed_precondition",
        `event "${message.id}" cannot be delivered again: on Kafka, only a queue can be sent its dead letters, and ` +
          `the subscription to "${topic}" that gave it up has none`,
        { id: "muon.broker" },
      );
    }
    // Test the write permission first, so that an account that may not remove the dead letter fails before the event is
    // sent.
    await this.#delete(WRITE_CHECK_KEY);
    if (!await this.#resend({ topic, queue }, message)) return "closed";
    await this.#delete(id).catch((cause) => {
      throw new LetterNotRemoved(message.id, cause);
    });
    return "delivered";
  }

  #delete(key: string): Promise<void> {
    return this.#table.put({ key, header: {}, body: undefined });
  }
}

/** Decodes a record as a dead letter. Returns `undefined` for a record that another program has written. */
function deadLetterOf(record: KafkaRecord): DeadLetter | undefined {
  const { [DEAD_LETTER_HEADER]: metadata = "", ...header } = recordHeaderOf(record);
  try {
    const { topic, queue, attempts, reason } = JSON.parse(metadata);
    if (typeof topic !== "string" || typeof reason !== "string") return undefined;
    const message = readNative(topic, { header, body: record.value ?? EMPTY });
    return { topic, queue, attempts, reason, message, time: record.time };
  } catch {
    return undefined;
  }
}
