/**
 * Stores dead letters in a JetStream stream.
 *
 * @module
 */

import { type DeadLetter, RefusedMessage } from "../../../../runtime/broker/broker.ts";
import { LetterNotRemoved, type LetterStore, type StoredLetter } from "../../../../runtime/broker/rules.ts";
import { MuonError } from "../../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../../runtime/base/system/clock.ts";
import type { JetStreamApi } from "../../client/jetstream.ts";
import type { EventMetadataStore, EventMetadataStoreOptions } from "./event_metadata.ts";
import { readStream } from "./read.ts";
import { readStored } from "./stored_message.ts";
import { isMissing, isTooLarge, type StreamLayout } from "./streams.ts";

/** The header that holds a dead letter's fields as JSON, without the message itself. */
const DEAD_LETTER_HEADER = "Muon-Dead-Letter";

/** Where a dead letter comes from. */
export interface LetterSource {
  /** Name of the stream. */
  readonly stream: string;
  /** Name of the JetStream consumer. */
  readonly consumer: string;
  /** A deduplication id, which prevents the dead letter from being stored twice. */
  readonly id: string;
}

/** Options of {@link JetStreamDeadLetters}. */
export interface JetStreamDeadLettersOptions extends Omit<EventMetadataStoreOptions, "log"> {
  /** Translates the server's refusals into muon's errors. */
  readonly api: JetStreamApi;
  /** Stores a dead letter in chunks if it is too large for one message. */
  readonly metadataStore: EventMetadataStore;
  /** The clock for the time of a dead letter. */
  readonly clock: Clock;
}

/** The location of a stored dead letter. Its JSON is the dead letter's id. */
interface DeadLetterLocation {
  readonly position: number;
  /** The last tokens of the dead letter's subject, which name the stream and the consumer that it came from. */
  readonly queue: string;
  /** The stream positions of the dead letter's chunks, if it was too large for one message. */
  readonly notes: readonly number[];
}

/** The dead-letter store on JetStream. All processes that use the server see all dead letters. */
export class JetStreamDeadLetters implements LetterStore {
  /** The number of dead letters when this process last read or changed them. */
  size = 0;
  readonly #options: JetStreamDeadLettersOptions;
  readonly #layout: StreamLayout;

  constructor(options: JetStreamDeadLettersOptions) {
    this.#options = options;
    this.#layout = options.jetstream.layout;
  }

  /** Stores a dead letter. */
  async add(
    { message, ...deadLetter }: Omit<DeadLetter, "time">,
    { stream, consumer, id }: LetterSource,
  ): Promise<void> {
    const { api, streams, metadataStore, clock } = this.#options;
    const { deadLetters: deadLetterStream } = this.#layout;
    const headers = { [DEAD_LETTER_HEADER]: JSON.stringify({ ...deadLetter, time: clock.wall() }) };
    try {
      const data = await metadataStore.pack(deadLetter.topic, message, { header: headers, id });
      await streams.send(deadLetterStream, { subject: `${stream}.${consumer}`, data, id });
    } catch (cause) {
      if (!isTooLarge(cause)) throw api.explain(`write to the stream "${deadLetterStream.name}"`, cause);
      throw new RefusedMessage(
        `the letter is too large: raise max_msg_size of the stream "${deadLetterStream.name}"`,
        {
          cause,
        },
      );
    }
    // Ignore a failure to count, because the dead letter is stored even if the account may not count dead letters.
    await this.count().catch(() => this.size++);
  }

  refreshSize(): Promise<void> {
    return this.count();
  }

  /** Counts the dead letters on the server, and updates {@link size}. */
  async count(): Promise<void> {
    const { streams } = this.#options.jetstream.manager;
    this.size =
      (await this.#nullIfMissing("count the dead letters", streams.info(this.#layout.deadLetters.name)))
        ?.state
        .messages ??
        0;
  }

  async remove(id: string): Promise<boolean> {
    const { jetstream: { manager }, metadataStore } = this.#options;
    const location: DeadLetterLocation = JSON.parse(id);
    const pendingDeletion = manager.streams.deleteMessage(this.#layout.deadLetters.name, location.position);
    const actionDescription = "delete the dead letter";
    if (await this.#nullIfMissing(actionDescription, pendingDeletion) === null) {
      // Check the stream's settings, because the server returns the same error code for a missing message and for a
      // stream that forbids deletion.
      const stream = await this.#nullIfMissing(
        actionDescription,
        manager.streams.info(this.#layout.deadLetters.name),
      );
      if (!stream?.config.deny_delete) return false;
      throw new MuonError(
        "failed_precondition",
        `the stream "${stream.config.name}" has deny_delete: create it without that setting`,
        { id: "muon.broker" },
      );
    }
    for (const chunkPosition of location.notes) metadataStore.forget(chunkPosition);
    await this.count();
    return true;
  }

  async redrive(
    id: string,
    { topic, message, time }: DeadLetter,
  ): Promise<"delivered" | "missing" | "closed"> {
    const { nats, jetstream: { manager }, streams, metadataStore } = this.#options;
    const { position, queue }: DeadLetterLocation = JSON.parse(id);
    const actionDescription = "deliver the dead letter";
    if (
      !await this.#nullIfMissing(
        actionDescription,
        manager.streams.getMessage(this.#layout.deadLetters.name, { seq: position }),
      )
    ) {
      return "missing";
    }
    if (
      !await this.#nullIfMissing(
        actionDescription,
        manager.consumers.info(this.#layout.redelivery.name, queue.replace(".", "+")),
      )
    ) {
      return "closed";
    }
    try {
      // Send the message with a deduplication id, because two operators may redrive the same dead letter at the same
      // time.
      const redelivery = { subject: queue, id: `${position}.${time}` };
      await streams.send(this.#layout.redelivery, {
        ...redelivery,
        data: await metadataStore.pack(topic, message),
      });
    } catch (error) {
      throw nats.error(actionDescription, error);
    }
    await this.remove(id).catch((cause) => {
      throw new LetterNotRemoved(message.id, cause);
    });
    return "delivered";
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    const { metadataStore } = this.#options;
    await this.count();
    if (this.size === 0) return;
    for await (
      const storedMessage of readStream(this.#options, this.#layout.deadLetters.name, { from: "first" })
    ) {
      const { header: { [DEAD_LETTER_HEADER]: metadata = "{}", ...header }, ...rest } =
        readStored(storedMessage, "").message;
      const unpackedMessage = await metadataStore.unpack({ ...rest, header });
      const location: DeadLetterLocation = {
        position: storedMessage.seq,
        queue: storedMessage.subject.slice(this.#layout.deadLetters.prefix.length),
        notes: unpackedMessage.chunkPositions,
      };
      yield {
        id: JSON.stringify(location),
        letter: { ...JSON.parse(metadata), message: unpackedMessage.message },
      };
    }
  }

  async #nullIfMissing<T>(actionDescription: string, request: Promise<T>): Promise<T | null> {
    try {
      return await request;
    } catch (error) {
      if (isMissing(error)) return null;
      throw this.#options.nats.error(actionDescription, error);
    }
  }
}
