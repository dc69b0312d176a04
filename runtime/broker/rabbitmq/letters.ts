/**
 * Dead letters, in one queue for all topics.
 *
 * @module
 */

import type { Message as AmqpMessage } from "amqplib";
import { uuid } from "../../system/entropy.ts";
import type { DeadLetter } from "../broker.ts";
import type { LetterStore, StoredLetter } from "../stored_letters.ts";
import type { Browser, Page } from "./browser.ts";
import { copyOf, countIn, decodeEvent, NOTES, topicOf } from "./message.ts";
import { CLASSIC, type Site, store } from "./topology.ts";

/** How old the number of letters may be, in ms. */
const FRESH = 5_000;

/** Why and where a message was given up. */
export interface Burial extends Pick<DeadLetter, "topic" | "queue" | "attempts" | "reason"> {
  /** The server's name of the queue. */
  readonly source: string;
}

/** The dead letters of all processes. */
export class RabbitLetters implements LetterStore {
  /** Name of their queue. */
  readonly queue: string;
  readonly #site: Site;
  readonly #browser: Browser;
  #size = 0;
  #counted = -Infinity;
  /** How many letters this process has begun to store, and how many of them it has finished. */
  readonly #burials = { begun: 0, ended: 0 };

  constructor(site: Site, browser: Browser) {
    this.queue = site.names.own("dead");
    this.#site = site;
    this.#browser = browser;
  }

  get size(): number {
    const now = this.#site.clock.now();
    if (now - this.#counted > FRESH) {
      this.#counted = now;
      this.#read(() => {}).catch(() => {});
    }
    return this.#size;
  }

  /** Stores a message as a dead letter. */
  async bury(message: AmqpMessage, { topic, attempts, ...burial }: Burial): Promise<void> {
    const { clock, entropy } = this.#site;
    const copy = copyOf(message, {
      [NOTES.topic]: topic,
      [NOTES.attempt]: attempts,
      [NOTES.letter]: { ...burial, id: uuid(entropy), time: Math.floor(clock.wall()) },
    });
    this.#burials.begun++;
    try {
      await store(this.#site, copy, { queue: this.queue, options: CLASSIC });
      this.#size++;
    } finally {
      this.#burials.ended++;
    }
  }

  /** Reads all letters first: the lock must not wait for the caller. */
  async *list(): AsyncGenerator<StoredLetter, void> {
    const letters: StoredLetter[] = [];
    await this.#read(async (page) => {
      for (let message; (message = await page.next());) letters.push(letterOf(message));
    });
    yield* letters;
  }

  async remove(id: string): Promise<boolean> {
    return await this.#take(id, () => true) ?? false;
  }

  async redrive(id: string): Promise<"delivered" | "missing" | "closed"> {
    const taken = await this.#take(id, (message) => {
      const { source, letter: { topic } } = letterOf(message);
      return source !== "" && this.#site.direct.send(source, copyOf(message, { [NOTES.topic]: topic }));
    });
    return taken === undefined ? "missing" : taken ? "delivered" : "closed";
  }

  /** Deletes a letter if `use` returns `true`. Returns that, or `undefined` if there is no such letter. */
  async #take(
    id: string,
    use: (message: AmqpMessage) => Promise<boolean> | boolean,
  ): Promise<boolean | undefined> {
    const taken = await this.#read(async (page) => {
      for (let message; (message = await page.next());) {
        if (letterOf(message).id !== id) continue;
        if (!await use(message)) return false;
        page.delete(message);
        return true;
      }
    });
    if (taken) this.#size = Math.max(0, this.#size - 1);
    return taken;
  }

  #read<T>(read: (page: Page) => Promise<T> | T): Promise<T | undefined> {
    const { ended } = this.#burials;
    return this.#browser.browse(this.queue, (page) => {
      // A letter that was stored meanwhile may or may not be in the count.
      if (this.#burials.begun === ended) this.#size = page.count;
      return read(page);
    });
  }
}

/** Reads a letter of muon, or a message that the server has given up, as after its limit of deliveries. */
function letterOf(stored: AmqpMessage): StoredLetter & { readonly source: string } {
  const { headers = {} } = stored.properties;
  const death = Object(Object(headers["x-death"])[0]);
  const { id, queue, source = death.queue ?? "", reason, time } = Object(headers[NOTES.letter]);
  const key: unknown = headers[NOTES.topic] ?? death["routing-keys"]?.[0];
  const topic = typeof key === "string" ? key : topicOf(stored);
  const message = decodeEvent(topic, stored);
  const letter: DeadLetter = {
    topic,
    queue: id === undefined ? death.queue : queue,
    message,
    attempts: countIn(stored, NOTES.attempt) ?? 1,
    reason: String(reason ?? `RabbitMQ has given it up: ${death.reason ?? "for no known reason"}`),
    time: Number(time ?? death.time?.value * 1_000) || 0,
  };
  return { id: String(id ?? `${message.id} ${source} ${letter.time}`), source: String(source), letter };
}
