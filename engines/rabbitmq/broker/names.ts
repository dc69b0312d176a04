/**
 * The names of exchanges and queues on the server.
 *
 * @module
 */

import { isPattern } from "../../../runtime/model/definition.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import { isShort } from "./message.ts";

/** Longest name of a queue, in bytes. Those of its retry queues are longer. */
const MAX_QUEUE = 230;

/** What the address and the namespace say about names. */
export interface Naming {
  /** The namespace. */
  readonly namespace: string | undefined;
  /** The exchange of events. @default {"muon"} */
  readonly exchange: string | undefined;
  /** The name of a queue, with `{queue}` and `{topic}` in it. @default {QUEUE.TOPIC} */
  readonly queue: string | undefined;
  /** Whether the exchange and the queues belong to others, and so are in no namespace. @default {false} */
  readonly isExternal?: boolean;
}

/** The names in one namespace. */
export class Names {
  /** The exchange of events. */
  readonly exchange: string;
  /** Whether subscriptions to different topics can have the same queue on the server. */
  readonly sharesQueues: boolean;
  /** As {@link Naming.isExternal}. */
  readonly isExternal: boolean;
  readonly #prefix: string;
  readonly #ownPrefix: string;
  readonly #template: string | undefined;

  constructor(
    { namespace, exchange = "muon", isExternal = false, queue = isExternal ? "{queue}" : undefined }: Naming,
  ) {
    this.isExternal = isExternal;
    this.#ownPrefix = namespace === undefined ? "" : `muon.ns.${namespace}.`;
    this.#prefix = isExternal ? "" : this.#ownPrefix;
    this.#template = queue;
    this.sharesQueues = queue !== undefined && !queue.includes("{topic}");
    this.exchange = this.#prefix + exchange;
  }

  /** Returns the name of something that muon keeps for itself. */
  own(name: string): string {
    return `${this.#ownPrefix}muon.${name}`;
  }

  /** Returns the queue in which the retries of a queue wait for up to `step` ms. */
  retries(queue: string, step: number): string {
    return this.own(`retry.${step}.${queue.slice(this.#prefix.length)}`);
  }

  /**
   * Returns the server's name for a queue of a topic. The queue's dots become `~`, or the queue `a.b` of the topic `c`
   * would be the queue `a` of `b.c`.
   *
   * @throws {TypeError} If the server cannot have it.
   */
  queue(topic: string, queue: string): string {
    const name = this.#unprefixed(topic, queue);
    if (!/^(amq|muon)\./.test(name) && isShort(this.#ownPrefix + name, MAX_QUEUE)) return this.#prefix + name;
    throw new TypeError(
      `On RabbitMQ, the name of a queue must have at most ${MAX_QUEUE} bytes, and not begin with "amq." or "muon.": ` +
        `current value is ${JSON.stringify(this.#prefix + name)}`,
    );
  }

  /** Whether the server's queue `name` is from before its topic was external, so that no subscription here would use it. */
  isFormerQueue(name: string, { topic, queue }: { readonly topic: string; readonly queue: string }): boolean {
    return this.isExternal && name === this.#ownPrefix + defaultName(topic, queue) &&
      name !== this.#unprefixed(topic, queue);
  }

  #unprefixed(topic: string, queue: string): string {
    return this.#template?.replace(/\{(queue|topic)\}/g, (_, part) => part === "queue" ? queue : topic) ??
      defaultName(topic, queue);
  }
}

function defaultName(topic: string, queue: string): string {
  return `${queue.replace(/[%~]/g, (sign) => sign === "%" ? "%25" : "%7E").replaceAll(".", "~")}.${topic}`;
}

/** @throws {TypeError} If a topic is too long for a routing key. */
export function checkRoutingKey(topic: string): void {
  if (isShort(topic)) return;
  throw new TypeError(
    `On RabbitMQ, a topic must have at most 255 bytes: current value is ${JSON.stringify(topic)}`,
  );
}

/**
 * Returns the binding key of a topic or pattern.
 *
 * @throws {MuonError} `unimplemented`, for a pattern that RabbitMQ would take literally.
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

/** Returns a function that says whether RabbitMQ routes a topic to a subscription of this topic or pattern. */
export function matcherOf(pattern: string): (topic: string) => boolean {
  const key = bindingKey(pattern).split(".");
  if (!isPattern(pattern)) return (topic) => topic === pattern;
  return (topic) => {
    const words = topic.split(".");
    // How many words the parts so far can have matched.
    let ends = [0];
    for (const part of key) {
      const first = ends[0] ?? Infinity;
      ends = part === "#"
        ? [...words.keys(), words.length].filter((end) => end >= first)
        : ends.filter((end) => end < words.length && (part === "*" || part === words[end])).map((end) =>
          end + 1
        );
    }
    return ends.includes(words.length);
  };
}

/** Whether any topic matches both topics or patterns. */
export function overlap(first: string, second: string): boolean {
  const left = bindingKey(first).split(".");
  const right = bindingKey(second).split(".");
  const from = (i: number, j: number): boolean => {
    if (i === left.length || j === right.length) {
      return [...left.slice(i), ...right.slice(j)].every((word) => word === "#");
    }
    if (left[i] === "#" || right[j] === "#") return from(i + 1, j) || from(i, j + 1);
    return (left[i] === right[j] || left[i] === "*" || right[j] === "*") && from(i + 1, j + 1);
  };
  return from(0, 0);
}
