/**
 * An event that JetStream has delivered, until it has a result.
 *
 * @module
 */

import type { Msg } from "@nats-io/transport-node";
import type { Message } from "../../../../runtime/broker/broker.ts";
import type { Reserved } from "../../../../runtime/broker/member.ts";
import { isPattern } from "../../../../runtime/model/definition.ts";
import { messageOf } from "../../../../runtime/model/errors.ts";
import { utf8 } from "../../../../runtime/util/bytes.ts";
import type { Nats } from "../../client/nats.ts";
import type { JetStreamLetters } from "./letters.ts";
import type { Notes } from "./notes.ts";
import type { Place } from "./queues.ts";
import { readStored, readStoredExternal } from "./stored_message.ts";
import { isRefusal, NANOS, type Streams } from "./streams.ts";

/**
 * Delay before another subscriber gets an event whose handler was interrupted, in ms. When services are replaced, members
 * of a queue often leave one after the other.
 */
const HANDOVER = 100;

const ACK = utf8("+ACK");
const WORKING = utf8("+WPI");
const TERMINATE = utf8("+TERM");

/** The consumers that events come from. */
export interface Source extends Place {
  /** The topic or pattern. */
  readonly topic: string;
  /** Name of the queue. */
  readonly queue: string | undefined;
  /** The connection. */
  readonly nats: Nats;
  /** Stores events that are delivered again. */
  readonly streams: Streams;
  /** Stores attempts. */
  readonly notes: Notes;
  /** Stores dead letters. */
  readonly letters: JetStreamLetters;
  /** Set when the consumers were created anew. A response would then apply to another event with the same position. */
  gone: boolean;
}

/** A delivery of JetStream. */
export class Reservation implements Reserved {
  readonly topic: string;
  readonly position: string;
  /** Its position in the topic's stream. `undefined`: it is a copy that is delivered again. */
  readonly sequence: number | undefined;
  message: Message;
  attempt: number;
  unreadable: string | undefined;
  begin: (() => Promise<void>) | undefined;
  readonly #raw: Msg;
  readonly #source: Source;
  /** The server's number of this delivery. */
  readonly #delivery: number;
  /** Positions of its notes. */
  #parts: readonly number[] | undefined;
  #note: number | undefined;
  #counted = true;

  constructor(raw: Msg, source: Source) {
    // `$JS.ACK.<stream>.<consumer>.<delivery>.<position>.<number>.<time>…`, from newer servers with domain and account
    // before the stream.
    const parts = raw.reply!.split(".");
    const at = parts.length > 9 ? 4 : 2;
    this.#raw = raw;
    this.#source = source;
    this.#delivery = this.attempt = Number(parts[at + 2]);
    this.position = `${parts[at + 3]}-${parts[at + 5]}`;
    const { prefix, redelivery, isExternal } = source.streams.layout;
    const isCopy = parts[at] === redelivery.name;
    this.sequence = isCopy ? undefined : Number(parts[at + 3]);
    this.topic = isCopy ? source.topic : raw.subject.slice(prefix.length);
    const id = `${source.stream}:${parts[at + 3]}`;
    try {
      const { message, before } = (isExternal && !isCopy ? readStoredExternal : readStored)(
        raw,
        id,
        parts[at + 5]!,
      );
      this.message = message;
      if (isCopy && isPattern(source.topic)) this.topic = message.header["Micro-Topic"]!;
      this.attempt += before;
    } catch (error) {
      this.message = { id, header: { "Content-Type": "application/octet-stream" }, body: raw.data };
      this.unreadable = messageOf(error);
    }
  }

  /** Whether it can be handled without {@link complete}. */
  get isComplete(): boolean {
    return this.#delivery === 1 &&
      (this.sequence !== undefined || !this.#source.notes.isPacked(this.message));
  }

  /** Reads what the notes say about it. */
  async complete(): Promise<void> {
    const { notes } = this.#source;
    if (this.sequence === undefined) {
      ({ message: this.message, notes: this.#parts } = await notes.unpack(this.message));
    }
    if (this.#delivery === 1) return;
    const found = await notes.attempts(this.#name);
    if (found === undefined) return;
    const last = found !== null && found.delivery < this.#delivery ? found : undefined;
    this.#note = last?.note;
    if (last?.open) this.attempt = last.counted + 1;
    else {
      const since = this.#delivery - (last?.delivery ?? 0);
      const counted = last?.counted ?? this.attempt - since;
      // If no note can be written, each delivery counts.
      this.attempt = counted + since;
      // Only the first of these deliveries can reach a handler without a note. The others were cut short by crashes.
      if (since === 1 || !await this.#noteAttempts(counted + 1, true)) return;
      this.attempt = counted + 2;
    }
    this.#counted = false;
    this.begin = async () => {
      await this.#noteAttempts(this.attempt, true);
      this.#counted = true;
    };
  }

  /** Tells the server that it is still being handled. */
  renew(): void {
    this.#respond(WORKING);
  }

  done(): void {
    this.#finish(ACK);
  }

  async retry(delay: number): Promise<void> {
    await this.#noteAttempts(this.attempt, false);
    this.#respond(again(delay));
  }

  async postpone(delay: number): Promise<void> {
    await this.#noteAttempts(this.attempt - 1, false);
    this.#respond(again(delay));
  }

  async release({ begun }: { readonly begun: boolean }): Promise<void> {
    if (!this.#counted) return this.#respond(again(HANDOVER));
    if (begun) return await this.retry(HANDOVER);
    // The server has counted this delivery. Without a handler it is none, so the event begins anew.
    const { stream, name, streams, notes } = this.#source;
    try {
      const data = await notes.pack(this.topic, this.message, { before: this.attempt - 1 });
      await streams.send(streams.layout.redelivery, {
        subject: `${stream}.${name}`,
        data,
        id: this.#raw.reply!,
      });
    } catch (error) {
      if (!isRefusal(error)) throw error;
      return await this.postpone(HANDOVER);
    }
    this.#finish(ACK);
  }

  async giveUp(reason: string, attempts: number = this.attempt): Promise<void> {
    const { queue, stream, name, letters } = this.#source;
    const letter = { topic: this.topic, queue, message: this.message, attempts, reason };
    await letters.add(letter, { stream, consumer: name, id: this.#raw.reply! });
    this.#finish(TERMINATE);
  }

  get #name(): string {
    return `${this.#source.stream}.${this.#source.name}.${this.position}`;
  }

  async #noteAttempts(counted: number, open: boolean): Promise<boolean> {
    this.#mustBeConnected();
    const note = await this.#source.notes.noteAttempts(this.#name, {
      delivery: this.#delivery,
      counted,
      open,
    });
    this.#note = note ?? this.#note;
    return note !== undefined;
  }

  #finish(response: Uint8Array): void {
    const { notes } = this.#source;
    this.#respond(response);
    if (this.#note !== undefined) notes.forget(this.#note);
    this.#parts?.forEach((part) => notes.forget(part));
  }

  #respond(response: Uint8Array): void {
    this.#mustBeConnected();
    if (!this.#source.gone) this.#raw.respond(response);
  }

  /** The client drops what it cannot send. The error makes the caller repeat it. */
  #mustBeConnected(): void {
    const { nats } = this.#source;
    if (!nats.connected) throw nats.error("be reached", "the connection is lost");
  }
}

/** Returns the response that makes the server deliver a message again. */
function again(delay: number): Uint8Array {
  return utf8(delay < 1 ? "-NAK" : `-NAK ${JSON.stringify({ delay: Math.round(delay) * NANOS })}`);
}
