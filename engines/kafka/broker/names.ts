/**
 * Maps muon's topics and queues to the names of Kafka topics and consumer groups.
 *
 * @module
 */

import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { fnv1a64 } from "../../../runtime/base/util/fnv.ts";

/** The maximum length of a Kafka topic name. */
const MAX_TOPIC_NAME_LENGTH = 249;
const VALID_TOPIC_PATTERN = /^(?!\.\.?$)[\w.-]+$/;
const RESERVED_TOPIC_PATTERN = /^(__|muon\.(ns\.|redrive\.|format\.|dead-letters$|queues$))/;

/** Identifies a queue by its topic and its name. */
export interface KafkaQueueId {
  /** The topic, as the program names it. */
  readonly topic: string;
  /** The name of the queue. */
  readonly queue: string;
}

/** Builds the Kafka topic names and group names for one muon namespace. */
export class KafkaNames {
  /** The name of the compacted topic that stores the dead letters. */
  readonly letters: string;
  /** The name of the compacted topic that stores where each queue began. */
  readonly queueOriginsTopic: string;
  /**
   * The name of the format marker. If a topic with this name exists, a later release of muon has changed the storage
   * format.
   */
  readonly formatMarker: string;
  /**
   * Whether the topics and their groups belong to other programs. In that case, only muon's internal topics get the
   * namespace prefix.
   */
  readonly isExternal: boolean;
  readonly #prefix: string;
  readonly #internalPrefix: string;
  readonly #usesPlainGroupNames: boolean;

  constructor(
    namespace: string | undefined,
    plainGroups: boolean,
    { isExternal = false }: { readonly isExternal?: boolean } = {},
  ) {
    this.isExternal = isExternal;
    this.#internalPrefix = namespace === undefined ? "" : `muon.ns.${namespace}.`;
    this.#prefix = isExternal ? "" : this.#internalPrefix;
    this.#usesPlainGroupNames = plainGroups;
    this.letters = `${this.#internalPrefix}muon.dead-letters`;
    this.queueOriginsTopic = `${this.#internalPrefix}muon.queues`;
    this.formatMarker = `${this.#internalPrefix}muon.format.2`;
  }

  /** @throws {TypeError} If Kafka does not allow the topic name, or the name is reserved. */
  check(topic: string): void {
    const maxLength = MAX_TOPIC_NAME_LENGTH - this.#prefix.length;
    if (!VALID_TOPIC_PATTERN.test(topic) || topic.length > maxLength) {
      throw new TypeError(
        `A topic of Kafka has up to ${maxLength} of the characters a-z A-Z 0-9 . _ -, and is neither "." nor "..": ` +
          `current value is "${topic}"`,
      );
    }
    if (RESERVED_TOPIC_PATTERN.test(topic)) {
      throw new TypeError(`The topic "${topic}" is reserved on the kafka broker`);
    }
  }

  /** Returns Kafka's name of a topic. */
  topic(topic: string): string {
    return this.#prefix + topic;
  }

  /** Returns the name of a queue's consumer group. */
  group({ topic, queue }: KafkaQueueId): string {
    return this.#prefix + (this.#usesPlainGroupNames ? queue : `${queue}.${topic}`);
  }

  /** Returns the name of a queue's redrive topic, through which dead letters are sent again to only that queue. */
  redrive({ topic, queue }: KafkaQueueId): string {
    const hash = fnv1a64(utf8(`${topic} ${queue}`));
    const readableName = `${this.#internalPrefix}muon.redrive.${queue.replace(/[^\w.-]/g, "-")}.${topic}`;
    return `${readableName.slice(0, MAX_TOPIC_NAME_LENGTH - hash.length - 1)}.${hash}`;
  }

  /** Whether a consumer group's name could belong to a queue of this namespace. */
  mayBeGroup(group: string): boolean {
    return group.startsWith(this.#prefix) &&
      (this.#usesPlainGroupNames || group.includes(".", this.#prefix.length));
  }

  /**
   * Returns the queue that a consumer group represents on the Kafka topic `name`, or `undefined` if the group is not a
   * queue of this namespace.
   */
  placeOf(group: string, name: string): KafkaQueueId | undefined {
    const topic = name.slice(this.#prefix.length);
    const queue = group.slice(this.#prefix.length, this.#usesPlainGroupNames ? undefined : -topic.length - 1);
    const queueId = { topic, queue };
    const matchesNames = this.topic(topic) === name && this.group(queueId) === group;
    return matchesNames && queue !== "" && !RESERVED_TOPIC_PATTERN.test(topic) ? queueId : undefined;
  }
}
