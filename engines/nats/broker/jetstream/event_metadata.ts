/**
 * Stores data about an event that the `jetstream` broker cannot store with the event itself: its attempt count, and the
 * chunks of a message that is too large.
 *
 * @module
 */

import type { Message } from "../../../../runtime/broker/broker.ts";
import { messageOf } from "../../../../runtime/base/model/errors.ts";
import type { Logger } from "../../../../runtime/base/log/log.ts";
import { text, utf8 } from "../../../../runtime/base/util/bytes.ts";
import { fnv1a64 } from "../../../../runtime/base/util/fnv.ts";
import type { Nats } from "../../client/nats.ts";
import { encodeStored, readStored, RESERVED_HEADER_BYTES } from "./stored_message.ts";
import { isMissing, type JetStream, type Streams } from "./streams.ts";

/**
 * The header of a placeholder for a message that is stored in chunks. Its value has the name of the chunks and their
 * number.
 */
const CHUNKS_HEADER = "Muon-Parts";

/**
 * The stored attempt count of an event. The server's own count is not enough: it includes deliveries that no handler
 * saw, and does not show whether the last delivery had a result.
 */
export interface AttemptRecord {
  /** The server's number of the delivery during which this record was written. */
  readonly delivery: number;
  /** How many deliveries have counted as attempts. */
  readonly counted: number;
  /** Whether the last counted attempt has no result yet. */
  readonly open: boolean;
}

/** Options of {@link EventMetadataStore}. */
export interface EventMetadataStoreOptions {
  /** The NATS connection. */
  readonly nats: Nats;
  /** The JetStream clients of the connection. */
  readonly jetstream: JetStream;
  /** Creates the metadata stream, and writes to it. */
  readonly streams: Streams;
  /** Logs a warning if the metadata stream cannot be used. */
  readonly log: Logger;
}

/** Reads and writes event metadata in the stream `muon_notes`, which retains only the last message of each subject. */
export class EventMetadataStore {
  readonly #options: EventMetadataStoreOptions;
  #isFailing = false;
  #isForbidden = false;

  constructor(options: EventMetadataStoreOptions) {
    this.#options = options;
  }

  /**
   * Returns the stored attempt count of an event, with the record's stream position in `note`. Returns `null` if there
   * is no record, and `undefined` if the record cannot be read.
   */
  attempts(eventKey: string): Promise<AttemptRecord & { readonly note: number } | null | undefined> {
    return this.#tolerateFailure(async () => {
      const storedAttempts = await this.#get(`attempts.${eventKey}`);
      return storedAttempts &&
        { ...JSON.parse(text(storedAttempts.data)) as AttemptRecord, note: storedAttempts.seq };
    });
  }

  /** Stores the attempt count of an event. Returns the record's stream position, or `undefined` if the write has failed. */
  storeAttempts(eventKey: string, attempts: AttemptRecord): Promise<number | undefined> {
    return this.#tolerateFailure(() =>
      this.#putMetadata(`attempts.${eventKey}`, utf8(JSON.stringify(attempts)))
    );
  }

  /** Deletes the record at a stream position, in the background. If that fails, the record stays. */
  forget(position: number): void {
    const { manager, layout } = this.#options.jetstream;
    manager.streams.deleteMessage(layout.eventMetadata.name, position, false).catch(() => {});
  }

  /**
   * Encodes a message for one of muon's internal streams. If the message is too large for the server, this stores it in
   * chunks, and encodes a placeholder that names the chunks. `header` is added to the message or the placeholder. A
   * repeated call with the same `id` replaces the earlier chunks.
   */
  async pack(
    topic: string,
    message: Message,
    { before = 0, header = {}, id }: {
      readonly id?: string;
      readonly before?: number;
      readonly header?: Message["header"];
    } = {},
  ): Promise<Uint8Array> {
    const { nats } = this.#options;
    const encode = (content: Message): Uint8Array =>
      encodeStored(topic, { message: { ...content, header: { ...content.header, ...header } }, before });
    const maxPayloadBytes = (nats.connection.info?.max_payload ?? Infinity) - RESERVED_HEADER_BYTES;
    const payload = encode(message);
    if (payload.length <= maxPayloadBytes) return payload;
    const encodedMessage = encodeStored(topic, { message, before: 0 });
    const name = fnv1a64(utf8(id ?? nats.createInbox()));
    const chunkCount = Math.ceil(encodedMessage.length / maxPayloadBytes);
    for (let i = 0; i < chunkCount; i++) {
      await this.#putMetadata(
        `parts.${name}.${i}`,
        encodedMessage.subarray(i * maxPayloadBytes, (i + 1) * maxPayloadBytes),
      );
    }
    return encode({
      id: name,
      header: { [CHUNKS_HEADER]: `${name} ${chunkCount}` },
      body: new Uint8Array(0),
    });
  }

  /** Whether a message is a placeholder for a message that is stored in chunks. */
  isPacked(message: Message): boolean {
    return chunkReferenceOf(message) !== undefined;
  }

  /**
   * Returns the original message that was passed to {@link pack}, and the stream positions of its chunks. If the chunks
   * have expired, returns the given message unchanged.
   */
  async unpack(
    message: Message,
  ): Promise<{ readonly message: Message; readonly chunkPositions: readonly number[] }> {
    const { name, count: chunkCount = 0 } = chunkReferenceOf(message) ?? {};
    const chunks = await Promise.all(
      Array.from({ length: chunkCount }, (_, i) => this.#get(`parts.${name}.${i}`)),
    );
    if (chunkCount === 0 || chunks.includes(null)) return { message, chunkPositions: [] };
    const data = new Uint8Array(
      await new Blob(chunks.map((chunk) => chunk!.data as Uint8Array<ArrayBuffer>)).arrayBuffer(),
    );
    return {
      message: readStored({ subject: "", data, headers: undefined }, message.id).message,
      chunkPositions: chunks.map((chunk) => chunk!.seq),
    };
  }

  async #get(name: string): Promise<{ readonly seq: number; readonly data: Uint8Array } | null> {
    try {
      const { manager: { streams }, layout: { eventMetadata } } = this.#options.jetstream;
      return await streams.getMessage(eventMetadata.name, { last_by_subj: eventMetadata.prefix + name });
    } catch (error) {
      if (isMissing(error)) return null;
      throw error;
    }
  }

  #putMetadata(name: string, data: Uint8Array): Promise<number> {
    const { streams } = this.#options;
    return streams.send(streams.layout.eventMetadata, { subject: name, data });
  }

  /**
   * Runs a read or write of an attempt record, and returns `undefined` if it fails. Without these records, events are
   * still delivered, and every delivery counts as an attempt.
   */
  async #tolerateFailure<T>(work: () => Promise<T>): Promise<T | undefined> {
    if (this.#isForbidden) return undefined;
    try {
      const result = await work();
      this.#isFailing = false;
      return result;
    } catch (error) {
      this.#isForbidden = /permissions violation/i.test(messageOf(error));
      if (!this.#isFailing && this.#options.nats.connected) {
        this.#options.log.warn(
          `the stream ${this.#options.streams.layout.eventMetadata.name} cannot be used: an event that crashes the process may use up the attempts of others, and postponing an event uses up an attempt`,
          { error },
        );
      }
      this.#isFailing = true;
      return undefined;
    }
  }
}

function chunkReferenceOf(
  { header }: Message,
): { readonly name: string; readonly count: number } | undefined {
  const [, name, chunkCount] = /^(\w{1,64}) ([1-9])$/.exec(header[CHUNKS_HEADER] ?? "") ?? [];
  return name === undefined ? undefined : { name, count: Number(chunkCount) };
}
