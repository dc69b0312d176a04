/**
 * Builds the names of exchanges and queues on the server, and matches topics against patterns.
 *
 * @module
 */

import { isPattern } from "../../../runtime/base/model/definition.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { fitsShortString } from "./message.ts";

/**
 * The maximum length of a queue name, in bytes. It is below AMQP's limit because the names of the queue's retry queues
 * are longer.
 */
const MAX_QUEUE_NAME_BYTES = 230;

/** The settings from the address and the namespace that determine names on the server. */
export interface RabbitNamingOptions {
  /** The namespace. */
  readonly namespace: string | undefined;
  /** The name of the exchange to which events are published. @default {"muon"} */
  readonly exchange: string | undefined;
  /** The template for queue names, with the placeholders `{queue}` and `{topic}`. @default {QUEUE.TOPIC} */
  readonly queue: string | undefined;
  /** Whether the exchange and the queues belong to other programs, and so get no namespace prefix. @default {false} */
  readonly isExternal?: boolean;
}

/** Builds the exchange and queue names for one muon namespace. */
export class RabbitNames {
  /** The name of the exchange to which events are published. */
  readonly exchange: string;
  /** Whether subscriptions to different topics can have the same queue on the server. */
  readonly sharesQueues: boolean;
  /** Whether the exchange and the queues belong to other programs. See {@link RabbitNamingOptions.isExternal}. */
  readonly isExternal: boolean;
  readonly #prefix: string;
  readonly #internalPrefix: string;
  readonly #queueTemplate: string | undefined;

  constructor(
    { namespace, exchange = "muon", isExternal = false, queue = isExternal ? "{queue}" : undefined }:
      RabbitNamingOptions,
  ) {
    this.isExternal = isExternal;
    this.#internalPrefix = namespace === undefined ? "" : `muon.ns.${namespace}.`;
    this.#prefix = isExternal ? "" : this.#internalPrefix;
    this.#queueTemplate = queue;
    this.sharesQueues = queue !== undefined && !queue.includes("{topic}");
    this.exchange = this.#prefix + exchange;
  }

  /** Returns the server's name for one of muon's internal queues or exchanges. */
  internalName(name: string): string {
    return `${this.#internalPrefix}muon.${name}`;
  }

  /** Returns the name of the retry queue in which a queue's retries wait for up to `step` ms. */
  retries(queue: string, step: number): string {
    return this.internalName(`retry.${step}.${queue.slice(this.#prefix.length)}`);
  }

  /** Returns the name of the exchange that exists while a queue is paused. */
  pauseMarker(queue: string): string {
    return this.internalName(`paused.${queue.slice(this.#prefix.length)}`);
  }

  /** Returns the name of the empty queue on which a queue's consumers listen for a pause. */
  pauseSignal(queue: string): string {
    return this.internalName(`signal.${queue.slice(this.#prefix.length)}`);
  }

  /**
   * Returns the server's name for a queue of a topic. Dots in the queue's name become `~`. Otherwise the queue `a.b` of
   * the topic `c` would have the same name as the queue `a` of the topic `b.c`.
   *
   * @throws {TypeError} If the name is too long, or begins with a reserved prefix.
   */
  queue(topic: string, queue: string): string {
    const name = this.#unprefixedQueueName(topic, queue);
    if (!/^(amq|muon)\./.test(name) && fitsShortString(this.#internalPrefix + name, MAX_QUEUE_NAME_BYTES)) {
      return this.#prefix + name;
    }
    throw new TypeError(
      `On RabbitMQ, the name of a queue must have at most ${MAX_QUEUE_NAME_BYTES} bytes, and not begin with "amq." or "muon.": ` +
        `current value is ${JSON.stringify(this.#prefix + name)}`,
    );
  }

  /**
   * Whether the server's queue `name` dates from before its topic became external, so that no subscription of this
   * broker would use it.
   */
  isFormerQueue(name: string, { topic, queue }: { readonly topic: string; readonly queue: string }): boolean {
    return this.isExternal && name === this.#internalPrefix + defaultQueueName(topic, queue) &&
      name !== this.#unprefixedQueueName(topic, queue);
  }

  #unprefixedQueueName(topic: string, queue: string): string {
    return this.#queueTemplate?.replace(
      /\{(queue|topic)\}/g,
      (_, part) => part === "queue" ? queue : topic,
    ) ??
      defaultQueueName(topic, queue);
  }
}

function defaultQueueName(topic: string, queue: string): string {
  return `${queue.replace(/[%~]/g, (sign) => sign === "%" ? "%25" : "%7E").replaceAll(".", "~")}.${topic}`;
}

/** @throws {TypeError} If a topic is too long for a routing key. */
export function checkRoutingKey(topic: string): void {
  if (fitsShortString(topic)) return;
  throw new TypeError(
    `On RabbitMQ, a topic must have at most 255 bytes: current value is ${JSON.stringify(topic)}`,
  );
}

/**
 * Returns the binding key of a topic or pattern.
 *
 * @throws {MuonError} `unimplemented`, if the pattern has a wildcard that RabbitMQ would treat as a literal character.
 */
export function bindingKey(topic: string): string {
  const key = topic.replace(/(^|\.)>$/, "$1*.#");
  if (key.split(".").every((word) => word === "*" || word === "#" || !isPattern(word))) return key;
  throw new MuonError(
    "unimplemented",
    `the rabbitmq broker would never deliver an event to the pattern "${topic}": write "*" for one part between ` +
      'dots, and ">" for all further parts',
    { id: "muon.broker" },
  );
}

/** Returns a function that tests whether RabbitMQ routes a topic to a subscription with this topic or pattern. */
export function matcherOf(pattern: string): (topic: string) => boolean {
  const key = bindingKey(pattern).split(".");
  if (!isPattern(pattern)) return (topic) => topic === pattern;
  return (topic) => {
    const words = topic.split(".");
    // The possible numbers of the topic's words that the pattern's parts have matched so far.
    let matchedCounts = [0];
    for (const part of key) {
      const minCount = matchedCounts[0] ?? Infinity;
      matchedCounts = part === "#"
        ? [...words.keys(), words.length].filter((count) => count >= minCount)
        : matchedCounts.filter((count) => count < words.length && (part === "*" || part === words[count]))
          .map((count) => count + 1);
    }
    return matchedCounts.includes(words.length);
  };
}

/** Whether two topics or patterns overlap, which means that some topic matches both. */
export function patternsOverlap(first: string, second: string): boolean {
  const firstWords = bindingKey(first).split(".");
  const secondWords = bindingKey(second).split(".");
  const overlapsFrom = (i: number, j: number): boolean => {
    if (i === firstWords.length || j === secondWords.length) {
      return [...firstWords.slice(i), ...secondWords.slice(j)].every((word) => word === "#");
    }
    if (firstWords[i] === "#" || secondWords[j] === "#") {
      return overlapsFrom(i + 1, j) || overlapsFrom(i, j + 1);
    }
    return (firstWords[i] === secondWords[j] || firstWords[i] === "*" || secondWords[j] === "*") &&
      overlapsFrom(i + 1, j + 1);
  };
  return overlapsFrom(0, 0);
}
