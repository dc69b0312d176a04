/**
 * The external topics of a process, with the URLs of their brokers.
 *
 * @module
 */

import { checkTopicName, isPattern } from "../../base/model/definition.ts";
import { splitUrl } from "../../plugin/plugin.ts";
import { patternCovers, patternsOverlap } from "../../broker/rules.ts";

/** The kinds of broker that can carry external topics. */
const SUPPORTED_BROKERS: readonly string[] = ["kafka", "rabbitmq", "jetstream", "nats"];

/** The prefix of muon's own topics. */
const MUON_TOPIC_PREFIX = "muon.";

/** The broker that carries the events of an external topic. */
export interface Destination {
  /** The name of the broker's plugin. */
  readonly name: string;
  /** The address for that plugin. */
  readonly address: string | undefined;
}

/** Maps each external topic to its broker. */
export class TopicTable {
  /** All destinations, without duplicates. */
  readonly destinations: readonly Destination[];
  /** The destinations, by topic or pattern. */
  readonly #entries = new Map<string, Destination>();
  readonly #patterns: readonly string[];

  /**
   * @param urls The URLs of brokers, by topic or pattern.
   * @throws {TypeError} If a name or a URL is invalid, or a topic has two brokers. The error message never contains a
   *   URL.
   */
  constructor(urls: Readonly<Record<string, string | undefined>>) {
    const byUrl = new Map<string, Destination>();
    for (const [topic, url] of Object.entries(urls)) {
      if (url === undefined) continue;
      checkName(topic);
      const destination = byUrl.get(url) ?? destinationOf(topic, url);
      const conflictingTopic = this.#entries.keys().find((other) =>
        this.#entries.get(other) !== destination && patternsOverlap(other, topic)
      );
      if (conflictingTopic !== undefined) {
        throw new TypeError(
          `The external topics "${conflictingTopic}" and "${topic}" overlap, and have different URLs`,
        );
      }
      byUrl.set(url, destination);
      this.#entries.set(topic, destination);
    }
    this.destinations = [...byUrl.values()];
    this.#patterns = [...this.#entries.keys()].filter(isPattern);
  }

  /**
   * Returns the destination of a topic, or the common destination of all topics that a pattern matches. Returns
   * `undefined` if there is no such destination.
   */
  find(topic: string): Destination | undefined {
    const exactDestination = this.#entries.get(topic);
    if (exactDestination !== undefined || typeof topic !== "string" || topic.startsWith(MUON_TOPIC_PREFIX)) {
      return exactDestination;
    }
    const pattern = this.#patterns.find((pattern) => patternCovers(pattern, topic));
    return pattern === undefined ? undefined : this.#entries.get(pattern);
  }

  /**
   * @throws {TypeError} If only some of the topics that a pattern matches are external. A subscription uses a single
   *   broker, so it would miss the events of the other topics.
   */
  checkUndivided(topic: string): void {
    if (this.find(topic) !== undefined || topic.startsWith(MUON_TOPIC_PREFIX)) return;
    const externalTopic = this.#entries.keys().find((other) => patternsOverlap(other, topic));
    if (externalTopic === undefined) return;
    throw new TypeError(
      `Cannot subscribe to "${topic}": it matches the external topic "${externalTopic}", and topics of another broker. ` +
        "Subscribe to each topic by its name, or list the whole pattern as external",
    );
  }
}

function checkName(topic: string): void {
  checkTopicName(topic);
  const topicSegments = topic.split(".");
  const isValid = (part: string, index: number): boolean =>
    !isPattern(part) || part === "*" || part === ">" && index === topicSegments.length - 1;
  if (topic.startsWith(MUON_TOPIC_PREFIX)) {
    throw new TypeError(`The topic "${topic}" is muon's own, and cannot be external`);
  }
  if (topicSegments.every(isValid)) return;
  throw new TypeError(
    `The external topic "${topic}" is no pattern: write "*" for one part between dots, and ">" for all further parts`,
  );
}

function destinationOf(topic: string, url: string): Destination {
  const { name, address } = splitUrl(url);
  if (!SUPPORTED_BROKERS.includes(name)) {
    throw new TypeError(
      `The URL of the external topic "${topic}" must begin with one of ${SUPPORTED_BROKERS.join("://, ")}://`,
    );
  }
  if (/[?&](format=micro|envelope=)/.test(address ?? "")) {
    throw new TypeError(`The external topic "${topic}" has no envelope: remove ?format= and ?envelope=`);
  }
  return { name, address };
}
