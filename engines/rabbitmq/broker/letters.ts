/**
 * Dead letters, in one queue for all topics.
 *
 * @module
 */

import type { Message as AmqpMessage } from "amqplib";
import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import type { EnvelopeRule } from "../../../runtime/broker/native.ts";
import { isOutage } from "../../../runtime/broker/refusals.ts";
import {
  LetterNotRemoved,
  type LetterStore,
  type StoredLetter,
} from "../../../runtime/broker/stored_letters.ts";
import { uuid } from "../../../runtime/system/entropy.ts";
import type { Browser, Page } from "./browser.ts";
import { copyOf, countIn, deathsOf, decodeEvent, NOTES, type Outgoing, topicOf } from "./message.ts";
import type { Target } from "./queue_writer.ts";
import { CLASSIC, type Site } from "./topology.ts";
import { FIND_POLICY, Warnings } from "./warnings.ts";

/** How old the number of letters may be, in ms. */
const FRESH = 5_000;

/** Pause after the server has refused the queue of expired letters, in ms. */
const REFUSED = 300_000;

/** Why and where a message was given up. */
export interface Burial extends Pick<DeadLetter, "topic" | "queue" | "attempts" | "reason"> {
  /** The server's name of the queue. */
  readonly source: string;
}

/**
 * The dead letters of all processes. No argument of a queue overrides a policy's `message-ttl`. So the server moves
 * expired letters to a second queue, and subscribers move them back.
 */
export class RabbitLetters implements LetterStore {
  /** Name of their queue. */
  readonly queue: string;
  /** What policies do to the letters. */
  readonly warnings: Warnings;
  readonly #dead: Target;
  readonly #expired: Target;
  readonly #site: Site;
  readonly #browser: Browser;
  #size = 0;
  /** Whether the queue had letters when it was last kept. */
  #hadLetters = false;
  /** When to try again to create the queue of expired letters, by the clock. */
  #expiredRefusedUntil = -Infinity;
  #counted = -Infinity;
  /** How many letters this process has begun to store, and how many of them it has finished. */
  readonly #burials = { begun: 0, ended: 0 };

  constructor(site: Site, browser: Browser) {
    this.queue = site.names.own("dead");
    this.warnings = new Warnings(site.clock);
    // By default, a queue at a policy's max-length drops its oldest message.
    const options = { ...CLASSIC, arguments: { ...CLASSIC.arguments, "x-overflow": "reject-publish" } };
    this.#expired = { queue: site.names.own("expired"), options };
    this.#dead = {
      queue: this.queue,
      options: { ...options, deadLetterExchange: "", deadLetterRoutingKey: this.#expired.queue },
    };
    this.#site = site;
    this.#browser = browser;
  }

  get size(): number {
    if (this.#site.clock.now() - this.#counted > FRESH) this.refreshSize().catch(() => {});
    return this.#size;
  }

  async refreshSize(): Promise<void> {
    const { ended } = this.#burials;
    this.#counted = this.#site.clock.now();
    const hasQueues = await this.#read(() => true);
    if (!hasQueues && this.#burials.begun === ended) this.#size = 0;
  }

  /** Creates the queues of letters if they are missing. Returns how many letters have expired. */
  async ensure(): Promise<number> {
    const { rabbit, writer, clock } = this.#site;
    const found = await writer.ensure(this.#dead);
    if (found === undefined && this.#hadLetters) {
      const text =
        `dead letters were lost, as an operator or a policy with "expires" has deleted the queue "${this.queue}"`;
      this.warnings.set("lost", `${text}. ${FIND_POLICY}`);
    }
    this.#hadLetters = found !== undefined && found.messageCount > 0;
    if (clock.now() < this.#expiredRefusedUntil) return 0;
    try {
      return (await writer.ensure(this.#expired))?.messageCount ?? 0;
    } catch (error) {
      // An operator who creates the queues need not have created this one.
      if (isOutage(rabbit.error("create a queue", error))) throw error;
      this.#expiredRefusedUntil = clock.now() + REFUSED;
      return 0;
    }
  }

  /** Uses the queues, so that they do not expire, and moves expired letters back. */
  async keep(): Promise<void> {
    if (await this.ensure() === 0) return;
    await this.#browse([this.#expired.queue], async (page) => {
      for (let message; (message = await page.next());) {
        if (!this.#isDiscarded(message)) {
          const text =
            `a policy with "message-ttl" deletes the dead letters in "${this.queue}" while no subscriber runs`;
          this.warnings.set("ttl", `${text}: exempt the queue. ${FIND_POLICY}`);
          await this.#site.writer.store(renewed(message, this.queue, this.#site.envelope), this.#dead);
        }
        page.delete(message);
      }
    });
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
      await this.#site.writer.store(copy, this.#dead);
      this.#size++;
    } finally {
      this.#burials.ended++;
    }
  }

  /** Reads all letters first: the lock must not wait for the caller. */
  async *list(): AsyncGenerator<StoredLetter, void> {
    const letters: StoredLetter[] = [];
    await this.#read(async (page) => {
      for (let message; (message = await page.next());) {
        if (!this.#isDiscarded(message)) letters.push(letterOf(message, this.queue, this.#site.envelope));
      }
    });
    // A letter that was copied has lost its place.
    yield* letters.sort((a, b) => a.letter.time - b.letter.time);
  }

  async remove(id: string): Promise<boolean> {
    return await this.#take(id, () => true) ?? false;
  }

  async redrive(id: string, letter: DeadLetter): Promise<"delivered" | "missing" | "closed"> {
    let isSent = false;
    const taken = await this.#take(id, async (message) => {
      const { source, letter: { topic } } = letterOf(message, this.queue);
      isSent = source !== "" &&
        await this.#site.direct.send(source, copyOf(message, { [NOTES.topic]: topic }));
      return isSent;
    }).catch((error) => {
      throw isSent ? new LetterNotRemoved(letter.message.id, error) : error;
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
        if (letterOf(message, this.queue, this.#site.envelope).id !== id) continue;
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
    return this.#browse([this.queue, this.#expired.queue], (page) => {
      // A letter that was stored meanwhile may or may not be in the count.
      if (this.#burials.begun === ended) this.#size = page.count;
      return read(page);
    });
  }

  #browse<T>(queues: readonly string[], read: (page: Page) => Promise<T> | T): Promise<T | undefined> {
    return this.#browser.browse({
      queues,
      copy: (message) => renewed(message, this.queue, this.#site.envelope),
    }, read);
  }

  /** Whether an operator has removed a letter by rejecting it, which also moves it to the second queue. */
  #isDiscarded(message: AmqpMessage): boolean {
    return deathsOf(message).some(({ queue, reason }) => queue === this.queue && reason === "rejected");
  }
}

/** Returns a copy that reads as the same letter, without the server's headers. */
function renewed(stored: AmqpMessage, deadQueue: string, envelope: EnvelopeRule | undefined): Outgoing {
  const { id, source, letter: { topic, queue, attempts, reason, time } } = letterOf(
    stored,
    deadQueue,
    envelope,
  );
  return copyOf(stored, {
    [NOTES.topic]: topic,
    [NOTES.attempt]: attempts,
    [NOTES.letter]: { id, queue, source, reason, time },
  });
}

/** Reads a letter of muon, or a message that the server has given up, as after its limit of deliveries. */
function letterOf(
  stored: AmqpMessage,
  deadQueue: string,
  envelope?: EnvelopeRule,
): StoredLetter & { readonly source: string } {
  const { headers = {} } = stored.properties;
  const death = Object(deathsOf(stored).find(({ queue }) => queue !== deadQueue));
  const { id, queue, source = death.queue ?? "", reason, time } = Object(headers[NOTES.letter]);
  const key: unknown = headers[NOTES.topic] ?? death["routing-keys"]?.[0];
  const topic = typeof key === "string" ? key : topicOf(stored);
  const message = decodeEvent(topic, stored, envelope);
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
