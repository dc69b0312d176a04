/**
 * Represents an event from the time when JetStream delivers it until its handler has a result.
 *
 * @module
 */

import type { Msg } from "@nats-io/transport-node";
import type { Message } from "../../../../runtime/broker/broker.ts";
import type { Reserved } from "../../../../runtime/broker/create_broker.ts";
import { isPattern } from "../../../../runtime/base/model/definition.ts";
import { messageOf } from "../../../../runtime/base/model/errors.ts";
import { utf8 } from "../../../../runtime/base/util/bytes.ts";
import type { Nats } from "../../client/nats.ts";
import type { JetStreamDeadLetters } from "./dead_letters.ts";
import type { EventMetadataStore } from "./event_metadata.ts";
import type { ConsumerLocation } from "./queues.ts";
import { readStored, readStoredExternal } from "./stored_message.ts";
import { isRefusal, NANOS_PER_MS, type Streams } from "./streams.ts";

/**
 * The delay before another subscriber gets an event whose handler was interrupted, in ms. The delay helps during a
 * deploy, when the subscribers of a queue often stop one after the other.
 */
const HANDOVER_DELAY = 100;

const ACK = utf8("+ACK");
const IN_PROGRESS_ACK = utf8("+WPI");
const TERMINATE_ACK = utf8("+TERM");

/** The queue that events are delivered from, and the stores that are needed to settle them. */
export interface DeliverySource extends ConsumerLocation {
  /** The topic or pattern. */
  readonly topic: string;
  /** Name of the queue. */
  readonly queue: string | undefined;
  /** The NATS connection. */
  readonly nats: Nats;
  /** Writes to the stream of redelivered events. */
  readonly streams: Streams;
  /** Stores the attempt counts of events. */
  readonly metadataStore: EventMetadataStore;
  /** Stores dead letters. */
  readonly deadLetters: JetStreamDeadLetters;
  /**
   * Set when the JetStream consumers have been created again. No more acknowledgements are sent then, because they
   * would apply to a different event with the same position.
   */
  gone: boolean;
}

/** One delivery of an event by JetStream. */
export class Reservation implements Reserved {
  readonly topic: string;
  readonly position: string;
  /** The event's position in the topic's stream, or `undefined` if the event is a copy from the redelivery stream. */
  readonly sequence: number | undefined;
  message: Message;
  attempt: number;
  unreadable: string | undefined;
  begin: (() => Promise<void>) | undefined;
  readonly #rawMessage: Msg;
  readonly #source: DeliverySource;
  /** The server's number of this delivery. */
  readonly #deliveryNumber: number;
  /** The positions of the event's chunks in the metadata stream. */
  #chunkPositions: readonly number[] | undefined;
  #attemptRecordPosition: number | undefined;
  #isAttemptCounted = true;

  constructor(raw: Msg, source: DeliverySource) {
    // The reply subject is `$JS.ACK.<stream>.<consumer>.<delivery>.<position>.<number>.<time>…`. Newer servers insert
    // the domain and the account before the stream.
    const replySubjectTokens = raw.reply!.split(".");
    const streamTokenIndex = replySubjectTokens.length > 9 ? 4 : 2;
    this.#rawMessage = raw;
    this.#source = source;
    this.#deliveryNumber = this.attempt = Number(replySubjectTokens[streamTokenIndex + 2]);
    this.position = `${replySubjectTokens[streamTokenIndex + 3]}-${replySubjectTokens[streamTokenIndex + 5]}`;
    const { prefix, redelivery, isExternal } = source.streams.layout;
    const isCopy = replySubjectTokens[streamTokenIndex] === redelivery.name;
    this.sequence = isCopy ? undefined : Number(replySubjectTokens[streamTokenIndex + 3]);
    this.topic = isCopy ? source.topic : raw.subject.slice(prefix.length);
    const id = `${source.stream}:${replySubjectTokens[streamTokenIndex + 3]}`;
    try {
      const { message, before: earlierDeliveries } =
        (isExternal && !isCopy ? readStoredExternal : readStored)(
          raw,
          id,
          replySubjectTokens[streamTokenIndex + 5]!,
        );
      this.message = message;
      if (isCopy && isPattern(source.topic)) this.topic = message.header["Micro-Topic"]!;
      this.attempt += earlierDeliveries;
    } catch (error) {
      this.message = { id, header: { "Content-Type": "application/octet-stream" }, body: raw.data };
      this.unreadable = messageOf(error);
    }
  }

  /** Whether the event can be handled without first loading its metadata with {@link loadMetadata}. */
  get isComplete(): boolean {
    return this.#deliveryNumber === 1 &&
      (this.sequence !== undefined || !this.#source.metadataStore.isPacked(this.message));
  }

  /** Loads the event's stored metadata: its chunks, and its attempt count. */
  async loadMetadata(): Promise<void> {
    const { metadataStore } = this.#source;
    if (this.sequence === undefined) {
      ({ message: this.message, chunkPositions: this.#chunkPositions } = await metadataStore.unpack(
        this.message,
      ));
    }
    if (this.#deliveryNumber === 1) return;
    const record = await metadataStore.attempts(this.#eventKey);
    if (record === undefined) return;
    const lastRecord = record !== null && record.delivery < this.#deliveryNumber ? record : undefined;
    this.#attemptRecordPosition = lastRecord?.note;
    if (lastRecord?.open) this.attempt = lastRecord.counted + 1;
    else {
      const deliveriesSinceRecord = this.#deliveryNumber - (lastRecord?.delivery ?? 0);
      const countedAttempts = lastRecord?.counted ?? this.attempt - deliveriesSinceRecord;
      // Count every delivery as an attempt at first. This count is the fallback if no attempt record can be written.
      this.attempt = countedAttempts + deliveriesSinceRecord;
      // Count only the first of the deliveries since the last record, because only that delivery can reach a handler
      // without writing a record. Crashes interrupted the others before their handler began.
      if (deliveriesSinceRecord === 1 || !await this.#recordAttempts(countedAttempts + 1, true)) return;
      this.attempt = countedAttempts + 2;
    }
    this.#isAttemptCounted = false;
    this.begin = async () => {
      await this.#recordAttempts(this.attempt, true);
      this.#isAttemptCounted = true;
    };
  }

  /** Notifies the server that the event is still being handled. */
  renew(): void {
    this.#respond(IN_PROGRESS_ACK);
  }

  done(): void {
    this.#finishDelivery(ACK);
  }

  async retry(delay: number): Promise<void> {
    await this.#recordAttempts(this.attempt, false);
    this.#respond(encodeNak(delay));
  }

  async postpone(delay: number): Promise<void> {
    await this.#recordAttempts(this.attempt - 1, false);
    this.#respond(encodeNak(delay));
  }

  async release({ begun }: { readonly begun: boolean }): Promise<void> {
    if (!this.#isAttemptCounted) return this.#respond(encodeNak(HANDOVER_DELAY));
    if (begun) return await this.retry(HANDOVER_DELAY);
    // The server has counted this delivery, but no handler has begun, so it must not count as an attempt. Store a copy
    // of the event in the redelivery stream, where the server's count starts again.
    const { stream, name, streams, metadataStore } = this.#source;
    try {
      const data = await metadataStore.pack(this.topic, this.message, { before: this.attempt - 1 });
      await streams.send(streams.layout.redelivery, {
        subject: `${stream}.${name}`,
        data,
        id: this.#rawMessage.reply!,
      });
    } catch (error) {
      if (!isRefusal(error)) throw error;
      return await this.postpone(HANDOVER_DELAY);
    }
    this.#finishDelivery(ACK);
  }

  async giveUp(reason: string, attempts: number = this.attempt): Promise<void> {
    const { queue, stream, name, deadLetters } = this.#source;
    const deadLetter = { topic: this.topic, queue, message: this.message, attempts, reason };
    await deadLetters.add(deadLetter, { stream, consumer: name, id: this.#rawMessage.reply! });
    this.#finishDelivery(TERMINATE_ACK);
  }

  get #eventKey(): string {
    return `${this.#source.stream}.${this.#source.name}.${this.position}`;
  }

  async #recordAttempts(countedAttempts: number, isUnfinished: boolean): Promise<boolean> {
    this.#assertConnected();
    const recordPosition = await this.#source.metadataStore.storeAttempts(this.#eventKey, {
      delivery: this.#deliveryNumber,
      counted: countedAttempts,
      open: isUnfinished,
    });
    this.#attemptRecordPosition = recordPosition ?? this.#attemptRecordPosition;
    return recordPosition !== undefined;
  }

  #finishDelivery(response: Uint8Array): void {
    const { metadataStore } = this.#source;
    this.#respond(response);
    if (this.#attemptRecordPosition !== undefined) metadataStore.forget(this.#attemptRecordPosition);
    this.#chunkPositions?.forEach((position) => metadataStore.forget(position));
  }

  #respond(response: Uint8Array): void {
    this.#assertConnected();
    if (!this.#source.gone) this.#rawMessage.respond(response);
  }

  /**
   * Throws if the connection is lost, so that the caller retries. The NATS client would silently drop a message that it
   * cannot send.
   */
  #assertConnected(): void {
    const { nats } = this.#source;
    if (!nats.connected) throw nats.error("be reached", "the connection is lost");
  }
}

/** Returns the negative acknowledgement that makes the server redeliver a message after `delay` ms. */
function encodeNak(delay: number): Uint8Array {
  return utf8(delay < 1 ? "-NAK" : `-NAK ${JSON.stringify({ delay: Math.round(delay) * NANOS_PER_MS })}`);
}
