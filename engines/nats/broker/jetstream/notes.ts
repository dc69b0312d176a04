/**
 * What the `jetstream` broker must know about an event and cannot store with it: its attempts, and bytes that do not fit.
 *
 * @module
 */

import type { Message } from "../../../../runtime/broker/broker.ts";
import { messageOf } from "../../../../runtime/model/errors.ts";
import type { Logger } from "../../../../runtime/system/log.ts";
import { text, utf8 } from "../../../../runtime/util/bytes.ts";
import { fnv1a64 } from "../../../../runtime/util/fnv.ts";
import type { Nats } from "../../client/nats.ts";
import { encodeStored, HEADERS, readStored } from "./stored_message.ts";
import { isMissing, type JetStream, type Streams } from "./streams.ts";

/** Header of a message that stands for a larger one: the name of its parts, and their number. */
const PARTS = "Muon-Parts";

/**
 * The attempts of an event. The server counts every delivery, also one that no handler saw, and does not say whether the
 * last one had a result.
 */
export interface Attempts {
  /** The server's number of the delivery at which this was noted. */
  readonly delivery: number;
  /** How many deliveries have counted as attempts. */
  readonly counted: number;
  /** Whether the last of them has no result. */
  readonly open: boolean;
}

/** Options of {@link Notes}. */
export interface NotesOptions {
  /** The connection. */
  readonly nats: Nats;
  /** JetStream on it. */
  readonly jetstream: JetStream;
  /** Creates the stream of the notes. */
  readonly streams: Streams;
  /** Logs if the notes cannot be used. */
  readonly log: Logger;
}

/** Reads and writes the stream `muon_notes`, which has the last message of each subject. */
export class Notes {
  readonly #options: NotesOptions;
  #failing = false;
  #forbidden = false;

  constructor(options: NotesOptions) {
    this.#options = options;
  }

  /** Returns the attempts of an event, and the position of the note. `null`: none. `undefined`: it cannot be read. */
  attempts(event: string): Promise<Attempts & { readonly note: number } | null | undefined> {
    return this.#try(async () => {
      const found = await this.#get(`attempts.${event}`);
      return found && { ...JSON.parse(text(found.data)) as Attempts, note: found.seq };
    });
  }

  /** Stores the attempts of an event. Returns the position of the note, or `undefined` if that has failed. */
  noteAttempts(event: string, attempts: Attempts): Promise<number | undefined> {
    return this.#try(() => this.#put(`attempts.${event}`, utf8(JSON.stringify(attempts))));
  }

  /** Deletes a note. If that fails, it expires. */
  forget(note: number): void {
    const { manager, layout } = this.#options.jetstream;
    manager.streams.deleteMessage(layout.notes.name, note, false).catch(() => {});
  }

  /**
   * Encodes a message for one of muon's own streams. If the server would not accept it, stores it in parts, and encodes a
   * message that names them. `header`: added to either. `id`: a repeated call with the same id replaces its parts.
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
    const encode = (one: Message): Uint8Array =>
      encodeStored(topic, { message: { ...one, header: { ...one.header, ...header } }, before });
    const room = (nats.connection.info?.max_payload ?? Infinity) - HEADERS;
    const payload = encode(message);
    if (payload.length <= room) return payload;
    const whole = encodeStored(topic, { message, before: 0 });
    const name = fnv1a64(utf8(id ?? nats.createInbox()));
    const count = Math.ceil(whole.length / room);
    for (let i = 0; i < count; i++) {
      await this.#put(`parts.${name}.${i}`, whole.subarray(i * room, (i + 1) * room));
    }
    return encode({ id: name, header: { [PARTS]: `${name} ${count}` }, body: new Uint8Array(0) });
  }

  /** Whether a message stands for one that is stored in parts. */
  isPacked(message: Message): boolean {
    return partsOf(message) !== undefined;
  }

  /** Returns the message that {@link pack} got, and the positions of its parts. If they have expired, the given one. */
  async unpack(message: Message): Promise<{ readonly message: Message; readonly notes: readonly number[] }> {
    const { name, count = 0 } = partsOf(message) ?? {};
    const parts = await Promise.all(Array.from({ length: count }, (_, i) => this.#get(`parts.${name}.${i}`)));
    if (count === 0 || parts.includes(null)) return { message, notes: [] };
    const data = new Uint8Array(
      await new Blob(parts.map((part) => part!.data as Uint8Array<ArrayBuffer>)).arrayBuffer(),
    );
    return {
      message: readStored({ subject: "", data, headers: undefined }, message.id).message,
      notes: parts.map((part) => part!.seq),
    };
  }

  async #get(name: string): Promise<{ readonly seq: number; readonly data: Uint8Array } | null> {
    try {
      const { manager: { streams }, layout: { notes } } = this.#options.jetstream;
      return await streams.getMessage(notes.name, { last_by_subj: notes.prefix + name });
    } catch (error) {
      if (isMissing(error)) return null;
      throw error;
    }
  }

  #put(name: string, data: Uint8Array): Promise<number> {
    const { streams } = this.#options;
    return streams.send(streams.layout.notes, { subject: name, data });
  }

  /** Without notes on attempts, events are still delivered, and each delivery counts. */
  async #try<T>(work: () => Promise<T>): Promise<T | undefined> {
    if (this.#forbidden) return undefined;
    try {
      const result = await work();
      this.#failing = false;
      return result;
    } catch (error) {
      this.#forbidden = /permissions violation/i.test(messageOf(error));
      if (!this.#failing && this.#options.nats.connected) {
        this.#options.log.warn(
          `the stream ${this.#options.streams.layout.notes.name} cannot be used: an event that crashes the process may use up the attempts of others, and postponing an event uses up an attempt`,
          { error },
        );
      }
      this.#failing = true;
      return undefined;
    }
  }
}

function partsOf({ header }: Message): { readonly name: string; readonly count: number } | undefined {
  const [, name, count] = /^(\w{1,64}) ([1-9])$/.exec(header[PARTS] ?? "") ?? [];
  return name === undefined ? undefined : { name, count: Number(count) };
}
