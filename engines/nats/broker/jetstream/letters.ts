/**
 * The dead letters on the server.
 *
 * @module
 */

import { type DeadLetter, RefusedMessage } from "../../../../runtime/broker/broker.ts";
import {
  LetterNotRemoved,
  type LetterStore,
  type StoredLetter,
} from "../../../../runtime/broker/stored_letters.ts";
import { MuonError } from "../../../../runtime/model/errors.ts";
import type { Clock } from "../../../../runtime/system/clock.ts";
import type { JetStreamApi } from "../../client/jetstream.ts";
import type { Notes, NotesOptions } from "./notes.ts";
import { readStream } from "./read.ts";
import { readStored } from "./stored_message.ts";
import { isMissing, isTooLarge, type Layout } from "./streams.ts";

/** Header with the letter as JSON, without its message. */
const LETTER = "Muon-Dead-Letter";

/** Where a dead letter comes from. */
export interface LetterSource {
  /** Name of the stream. */
  readonly stream: string;
  /** Name of the consumer. */
  readonly consumer: string;
  /** Prevents that the letter is stored twice. */
  readonly id: string;
}

/** Options of {@link JetStreamLetters}. */
export interface JetStreamLettersOptions extends Omit<NotesOptions, "log"> {
  /** Explains the refusals of the server. */
  readonly api: JetStreamApi;
  /** Stores letters that are too large. */
  readonly notes: Notes;
  /** Clock. */
  readonly clock: Clock;
}

/** What the id of a letter says. */
interface Place {
  readonly position: number;
  /** The last parts of its subject, which name the stream and the consumer. */
  readonly queue: string;
  /** Positions of its parts, if it is too large. */
  readonly notes: readonly number[];
}

/** Dead letters that the server stores. All processes that use it see all of them. */
export class JetStreamLetters implements LetterStore {
  /** Number of letters when this process last read or changed them. */
  size = 0;
  readonly #options: JetStreamLettersOptions;
  readonly #layout: Layout;

  constructor(options: JetStreamLettersOptions) {
    this.#options = options;
    this.#layout = options.jetstream.layout;
  }

  /** Stores a letter. */
  async add(
    { message, ...letter }: Omit<DeadLetter, "time">,
    { stream, consumer, id }: LetterSource,
  ): Promise<void> {
    const { api, streams, notes, clock } = this.#options;
    const { dead } = this.#layout;
    const header = { [LETTER]: JSON.stringify({ ...letter, time: clock.wall() }) };
    try {
      const data = await notes.pack(letter.topic, message, { header, id });
      await streams.send(dead, { subject: `${stream}.${consumer}`, data, id });
    } catch (cause) {
      if (!isTooLarge(cause)) throw api.explain(`write to the stream "${dead.name}"`, cause);
      throw new RefusedMessage(`the letter is too large: raise max_msg_size of the stream "${dead.name}"`, {
        cause,
      });
    }
    // The letter is stored, also if the account may not count the letters.
    await this.count().catch(() => this.size++);
  }

  refreshSize(): Promise<void> {
    return this.count();
  }

  /** Counts the letters on the server. */
  async count(): Promise<void> {
    const { streams } = this.#options.jetstream.manager;
    this.size =
      (await this.#ifThere("count the dead letters", streams.info(this.#layout.dead.name)))?.state.messages ??
        0;
  }

  async remove(id: string): Promise<boolean> {
    const { jetstream: { manager }, notes } = this.#options;
    const place: Place = JSON.parse(id);
    const deleting = manager.streams.deleteMessage(this.#layout.dead.name, place.position);
    const doing = "delete the dead letter";
    if (await this.#ifThere(doing, deleting) === null) {
      // The server has the same code for a missing message and for a stream that allows no deletion.
      const stream = await this.#ifThere(doing, manager.streams.info(this.#layout.dead.name));
      if (!stream?.config.deny_delete) return false;
      throw new MuonError(
        "failed_precondition",
        `the stream "${stream.config.name}" has deny_delete: create it without that setting`,
        { id: "muon.broker" },
      );
    }
    for (const note of place.notes) notes.forget(note);
    await this.count();
    return true;
  }

  async redrive(
    id: string,
    { topic, message, time }: DeadLetter,
  ): Promise<"delivered" | "missing" | "closed"> {
    const { nats, jetstream: { manager }, streams, notes } = this.#options;
    const { position, queue }: Place = JSON.parse(id);
    const doing = "deliver the dead letter";
    if (!await this.#ifThere(doing, manager.streams.getMessage(this.#layout.dead.name, { seq: position }))) {
      return "missing";
    }
    if (
      !await this.#ifThere(
        doing,
        manager.consumers.info(this.#layout.redelivery.name, queue.replace(".", "+")),
      )
    ) {
      return "closed";
    }
    try {
      // Two operators may do this at the same time.
      const again = { subject: queue, id: `${position}.${time}` };
      await streams.send(this.#layout.redelivery, { ...again, data: await notes.pack(topic, message) });
    } catch (error) {
      throw nats.error(doing, error);
    }
    await this.remove(id).catch((cause) => {
      throw new LetterNotRemoved(message.id, cause);
    });
    return "delivered";
  }

  async *list(): AsyncGenerator<StoredLetter, void> {
    const { notes } = this.#options;
    await this.count();
    if (this.size === 0) return;
    for await (const stored of readStream(this.#options, this.#layout.dead.name, { from: "first" })) {
      const { header: { [LETTER]: about = "{}", ...header }, ...rest } = readStored(stored, "").message;
      const whole = await notes.unpack({ ...rest, header });
      const place: Place = {
        position: stored.seq,
        queue: stored.subject.slice(this.#layout.dead.prefix.length),
        notes: whole.notes,
      };
      yield { id: JSON.stringify(place), letter: { ...JSON.parse(about), message: whole.message } };
    }
  }

  async #ifThere<T>(doing: string, request: Promise<T>): Promise<T | null> {
    try {
      return await request;
    } catch (error) {
      if (isMissing(error)) return null;
      throw this.#options.nats.error(doing, error);
    }
  }
}
