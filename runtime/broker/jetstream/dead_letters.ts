/**
 * The dead letters on the server.
 *
 * @module
 */

import { MuonError } from "../../model/errors.ts";
import type { Clock } from "../../system/clock.ts";
import type { Nats } from "../../engine/nats.ts";
import type { DeadLetter, DeadLetters } from "../broker.ts";
import { readStream } from "./read.ts";
import { encodeStored, readStored } from "./stored_message.ts";
import { DEAD_LETTERS, isCode, type JetStream, NOT_FOUND, REDELIVERY, type Streams } from "./streams.ts";

/** Header with the letter as JSON, without its message. */
const LETTER = "Muon-Dead-Letter";

/** Where a letter is stored, and where it comes from. */
interface Place {
  readonly position: number;
  /** The last parts of its subject, which name the stream and the consumer. */
  readonly queue: string;
}

/** Options of {@link JetStreamDeadLetters}. */
export interface JetStreamDeadLettersOptions {
  /** The connection. */
  readonly nats: Nats;
  /** JetStream on it. */
  readonly jetstream: JetStream;
  /** Creates the streams for dead letters. */
  readonly streams: Streams;
  /** Clock. */
  readonly clock: Clock;
}

/** Dead letters that the server stores. All processes that use it see all of them. */
export class JetStreamDeadLetters implements DeadLetters {
  total = 0;
  /** Number of letters when this process last read or changed them. */
  size = 0;
  readonly #options: JetStreamDeadLettersOptions;
  readonly #places = new WeakMap<DeadLetter, Place>();

  constructor(options: JetStreamDeadLettersOptions) {
    this.#options = options;
  }

  /** Stores a letter. `id` prevents that it is stored twice. */
  async add(
    { message, ...letter }: Omit<DeadLetter, "time">,
    { stream, consumer, id }: { readonly stream: string; readonly consumer: string; readonly id: string },
  ): Promise<void> {
    const { jetstream: { client }, streams, clock } = this.#options;
    await streams.own(DEAD_LETTERS);
    const about = JSON.stringify({ ...letter, time: clock.wall() });
    const payload = encodeStored(letter.topic, {
      message: { ...message, header: { ...message.header, [LETTER]: about } },
      before: 0,
    });
    await client.publish(`muon.dead.${stream}.${consumer}`, payload, { msgID: id });
    await this.count();
    this.total++;
  }

  /** Counts the letters on the server. */
  async count(): Promise<void> {
    const { jetstream: { manager } } = this.#options;
    try {
      this.size = (await manager.streams.info(DEAD_LETTERS.name)).state.messages;
    } catch (error) {
      if (!isCode(error, ...NOT_FOUND)) throw error;
      this.size = 0;
    }
  }

  async remove(letter: DeadLetter): Promise<boolean> {
    const place = this.#places.get(letter);
    if (place === undefined) return false;
    try {
      await this.#options.jetstream.manager.streams.deleteMessage(DEAD_LETTERS.name, place.position);
    } catch (error) {
      if (isMissing(error)) return false;
      throw this.#options.nats.error("delete the dead letter", error);
    }
    await this.count();
    return true;
  }

  async redrive(letter: DeadLetter): Promise<void> {
    const { nats, jetstream: { manager, client }, streams } = this.#options;
    const place = this.#places.get(letter);
    const { id } = letter.message;
    if (place === undefined || !await this.#has(place)) {
      throw new MuonError("not_found", `the dead letter "${id}" is not kept (any more)`, {
        id: "muon.broker",
      });
    }
    await streams.own(REDELIVERY);
    try {
      await manager.consumers.info(REDELIVERY.name, place.queue.replace(".", "+"));
    } catch (error) {
      if (!isCode(error, ...NOT_FOUND)) throw nats.error("deliver the dead letter", error);
      throw new MuonError(
        "failed_precondition",
        `message "${id}" cannot be delivered again: the subscription to "${letter.topic}" that gave it up is closed`,
        { id: "muon.broker" },
      );
    }
    const payload = encodeStored(letter.topic, { message: letter.message, before: 0 });
    // Two operators may do this at the same time.
    await client.publish(`muon.redelivery.${place.queue}`, payload, { msgID: `${place.position}` });
    await this.remove(letter);
  }

  async #has({ position }: Place): Promise<boolean> {
    const { jetstream: { manager }, nats } = this.#options;
    try {
      return await manager.streams.getMessage(DEAD_LETTERS.name, { seq: position }) !== null;
    } catch (error) {
      if (isMissing(error)) return false;
      throw nats.error("read the dead letter", error);
    }
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<DeadLetter, void> {
    const { jetstream, streams } = this.#options;
    await streams.own(DEAD_LETTERS);
    await this.count();
    for await (const stored of readStream(jetstream, DEAD_LETTERS.name, { from: "first" })) {
      const { message: { header: { [LETTER]: about = "{}", ...header }, ...message } } = readStored(
        stored,
        "",
      );
      const letter: DeadLetter = { ...JSON.parse(about), message: { ...message, header } };
      this.#places.set(letter, { position: stored.seq, queue: stored.subject.slice("muon.dead.".length) });
      yield letter;
    }
  }
}

/** A deleted message is an error of its own on some servers. */
function isMissing(error: unknown): boolean {
  return isCode(error, ...NOT_FOUND, 10043, 10057);
}
