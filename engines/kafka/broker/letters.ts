/**
 * Dead letters in a compacted topic. A letter is the event as a native message, with one more header.
 *
 * @module
 */

import type { DeadLetter, Message } from "../../../runtime/broker/broker.ts";
import { readNative, writeNative } from "../../../runtime/broker/native.ts";
import {
  LetterNotRemoved,
  type LetterStore,
  type StoredLetter,
} from "../../../runtime/broker/stored_letters.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { EMPTY } from "../../../runtime/util/bytes.ts";
import { isRefusal, type KafkaError } from "./connections.ts";
import type { Place } from "./names.ts";
import { headerOf, type KafkaRecord } from "./records.ts";
import type { Table } from "./table.ts";

/** The header with topic, queue, attempts and reason, as JSON. */
const LETTER = "Muon-Letter";
/** For how long a refusal also holds for further letters, in ms. Thousands of letters must not each ask the server. */
const REFUSAL_HOLDS = 1_000;
/** A key that no letter has. */
const NO_LETTER = "muon.write-check";

/** The dead letters of all processes. */
export class KafkaLetters implements LetterStore {
  readonly #table: Table;
  readonly #resend: (place: Place, message: Message) => Promise<boolean>;
  readonly #clock: Clock;
  #refusal: { readonly error: KafkaError; readonly until: number } | undefined;

  /** @param resend Sends a message to one queue. Returns `false` if the queue does not exist. */
  constructor(table: Table, clock: Clock, resend: (place: Place, message: Message) => Promise<boolean>) {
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

  /** Stores a letter. It replaces one with the same id. */
  async add(id: string, { topic, queue, attempts, reason, message }: DeadLetter): Promise<void> {
    if (this.#refusal !== undefined && this.#clock.now() < this.#refusal.until) throw this.#refusal.error;
    const { header, body } = writeNative(topic, message);
    const about = JSON.stringify({ topic, queue, attempts, reason });
    try {
      await this.#table.put({ key: id, header: { ...header, [LETTER]: about }, body });
    } catch (error) {
      if (isRefusal(error)) this.#refusal = { error, until: this.#clock.now() + REFUSAL_HOLDS };
      throw error;
    }
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    for await (const record of this.#table.list()) {
      const letter = letterOf(record);
      if (letter !== undefined) yield { id: record.key!, letter };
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
    // An account that may not remove the letter must fail before the event is sent.
    await this.#delete(NO_LETTER);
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

/** Returns `undefined` for a record that another program has written. */
function letterOf(record: KafkaRecord): DeadLetter | undefined {
  const { [LETTER]: about = "", ...header } = headerOf(record);
  try {
    const { topic, queue, attempts, reason } = JSON.parse(about);
    if (typeof topic !== "string" || typeof reason !== "string") return undefined;
    const message = readNative(topic, { header, body: record.value ?? EMPTY });
    return { topic, queue, attempts, reason, message, time: record.time };
  } catch {
    return undefined;
  }
}
