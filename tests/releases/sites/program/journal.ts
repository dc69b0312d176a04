/**
 * What the middleware, the routes and the methods of the site have seen during one conversation.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";

/** The events of one conversation, and the work that may still add some. */
export class Journal {
  /** The events in their order, by the header `x-tag`, which tells pipelined requests apart. */
  readonly events: Record<string, string[]> = {};
  /** The storage of Hono's `cache`. */
  readonly cache = new Map<string, Response>();
  readonly #waiting = Promise.withResolvers<void>();
  readonly #resumed = Promise.withResolvers<void>();
  readonly #running = new Set<Promise<void>>();

  /** Resolves when a handler waits for the client's next step. */
  get waiting(): Promise<void> {
    return this.#waiting.promise;
  }

  /** Adds an event with its facts. */
  note(tag: string | undefined, event: string, facts: Record<string, unknown> = {}): void {
    const lines = Object.entries(facts).map(([name, fact]) => `${event}: ${name} = ${textOf(fact)}`);
    (this.events[tag ?? ""] ??= []).push(...lines.length === 0 ? [event] : lines);
  }

  /** Keeps the journal open until the result is disposed. */
  working(): Disposable {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#running.add(promise);
    return { [Symbol.dispose]: () => (this.#running.delete(promise), resolve()) };
  }

  /** Tells the client that a handler waits for its next step. */
  announce(): void {
    this.#waiting.resolve();
  }

  /** Waits until the client lets the handlers go on. */
  pause(): Promise<void> {
    this.announce();
    return this.#resumed.promise;
  }

  /** Waits until a signal is aborted. */
  async abortOf(signal: AbortSignal): Promise<void> {
    this.announce();
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
  }

  /** Lets paused handlers go on. */
  resume(): void {
    this.#resumed.resolve();
  }

  /** Resolves when all work has ended. */
  async settled(): Promise<void> {
    this.resume();
    while (this.#running.size > 0) await Promise.all(this.#running);
  }
}

/** The journal of the current conversation. */
export let journal: Journal = new Journal();

/** Begins the journal of the next conversation. */
export function nextJournal(): void {
  journal = new Journal();
}

function textOf(fact: unknown): string {
  return JSON.stringify(fact, function (key, json) {
    const value = this[key];
    if (value === undefined || typeof value === "bigint") return `<${typeof value} ${value}>`;
    if (value instanceof Date) return `<Date ${json}>`;
    if (value instanceof Error) return `<${value.name}: ${value.message}>`;
    if (value instanceof File) return `<File ${value.name} ${value.type} ${value.size}>`;
    if (value instanceof Headers || value instanceof FormData) return [...value];
    if (value instanceof ArrayBuffer || value instanceof Uint8Array) {
      return `<bytes ${shortened(Buffer.from(new Uint8Array(value)).toString("latin1"))}>`;
    }
    return typeof json === "string" ? shortened(json) : json;
  });
}

/** Replaces the end of a long text by its length and its hash. */
export function shortened(text: string): string {
  if (text.length <= 1_000) return text;
  return `${text.slice(0, 300)}… ${text.length} in all, ${createHash("sha1").update(text).digest("hex")}`;
}
