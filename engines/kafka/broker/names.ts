/**
 * The names of muon's topics and queues in Kafka.
 *
 * @module
 */

import { utf8 } from "../../../runtime/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/util/fnv.ts";

/** Kafka's longest name of a topic. */
const LONGEST = 249;
const LEGAL = /^(?!\.\.?$)[\w.-]+$/;
const RESERVED = /^(__|muon\.(ns\.|redrive\.|format\.|dead-letters$|queues$))/;

/** A queue of a topic. */
export interface Place {
  /** The topic, as the program names it. */
  readonly topic: string;
  /** The queue. */
  readonly queue: string;
}

/** The names of one namespace. */
export class Names {
  /** The compacted topic with the dead letters. */
  readonly letters: string;
  /** The compacted topic that remembers where each queue began. */
  readonly queues: string;
  /** The topic whose existence says that a later release has changed the format. */
  readonly marker: string;
  /** Whether the topics and their groups belong to others. Only muon's own topics are in the namespace then. */
  readonly isExternal: boolean;
  readonly #prefix: string;
  readonly #ownPrefix: string;
  readonly #plainGroups: boolean;

  constructor(
    namespace: string | undefined,
    plainGroups: boolean,
    { isExternal = false }: { readonly isExternal?: boolean } = {},
  ) {
    this.isExternal = isExternal;
    this.#ownPrefix = namespace === undefined ? "" : `muon.ns.${namespace}.`;
    this.#prefix = isExternal ? "" : this.#ownPrefix;
    this.#plainGroups = plainGroups;
    this.letters = `${this.#ownPrefix}muon.dead-letters`;
    this.queues = `${this.#ownPrefix}muon.queues`;
    this.marker = `${this.#ownPrefix}muon.format.2`;
  }

  /** @throws {TypeError} If Kafka cannot have such a topic, or the name is taken. */
  check(topic: string): void {
    const longest = LONGEST - this.#prefix.length;
    if (!LEGAL.test(topic) || topic.length > longest) {
      throw new TypeError(
        `A topic of Kafka has up to ${longest} of the characters a-z A-Z 0-9 . _ -, and is neither "." nor "..": ` +
          `current value is "${topic}"`,
      );
    }
    if (RESERVED.test(topic)) throw new TypeError(`The topic "${topic}" is reserved on the kafka broker`);
  }

  /** Returns Kafka's name of a topic. */
  topic(topic: string): string {
    return this.#prefix + topic;
  }

  /** Returns the consumer group of a queue. */
  group({ topic, queue }: Place): string {
    return this.#prefix + (this.#plainGroups ? queue : `${queue}.${topic}`);
  }

  /** Returns the topic from which only this queue gets events again. */
  redrive({ topic, queue }: Place): string {
    const hash = fnv1a64(utf8(`${topic} ${queue}`));
    const readable = `${this.#ownPrefix}muon.redrive.${queue.replace(/[^\w.-]/g, "-")}.${topic}`;
    return `${readable.slice(0, LONGEST - hash.length - 1)}.${hash}`;
  }

  /** Whether a group can be a queue of this namespace. */
  mayBeGroup(group: string): boolean {
    return group.startsWith(this.#prefix) && (this.#plainGroups || group.includes(".", this.#prefix.length));
  }

  /** Returns the queue that a group is for one of Kafka's topics, or `undefined` if it is none of this namespace. */
  placeOf(group: string, name: string): Place | undefined {
    const topic = name.slice(this.#prefix.length);
    const queue = group.slice(this.#prefix.length, this.#plainGroups ? undefined : -topic.length - 1);
    const place = { topic, queue };
    const fits = this.topic(topic) === name && this.group(place) === group;
    return fits && queue !== "" && !RESERVED.test(topic) ? place : undefined;
  }
}
