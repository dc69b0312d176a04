/**
 * What the caller of a row does, with either library. It runs in the caller's process.
 *
 * @module
 */

import { setTimeout as sleep } from "node:timers/promises";

/** The input of the stream `items`. */
export interface Items {
  readonly count: number;
  /** The size of each item. */
  readonly bytes: number;
  /** The pause after each item, in ms. */
  readonly pause?: number;
}

/** A library's client of the service `shop`. Timeouts are in ms. */
export interface Shop {
  /** Resolves when the client knows so many nodes. It connects to none. */
  discover(nodes: number): Promise<void>;
  /** Is idempotent. Returns the number of the node's host. */
  get(timeout: number): Promise<number>;
  /** The same, but it must not run twice. */
  put(timeout: number): Promise<number>;
  /** Returns so many bytes. */
  download(bytes: number, timeout: number): Promise<Uint8Array>;
  items(input: Items): AsyncIterable<Uint8Array>;
}

/** Calls that begin at fixed times, whether or not earlier calls are answered. Every second call is idempotent. */
export interface Load {
  /** Calls a second. @default {30} */
  readonly rate?: number;
  /** In ms. @default {5_000} */
  readonly timeout?: number;
  /** @default Until {@link Caller.stop}. */
  readonly count?: number;
}

/** A call that has ended. The times are those of `Date.now()`. */
export interface Call {
  readonly idempotent: boolean;
  readonly began: number;
  readonly ended: number;
  /** The number of the host that answered. */
  readonly host?: number;
  readonly error?: string;
}

/** A stream that has ended. */
export interface Stream {
  readonly began: number;
  readonly ended: number;
  readonly bytes: number;
  readonly error?: string;
}

/** The commands of a caller. */
export class Caller {
  readonly #shop: Shop;
  readonly #ended: Call[] = [];
  #load: Promise<unknown> | undefined;
  #stopped = false;
  readonly #firstItem = Promise.withResolvers<void>();

  constructor(shop: Shop) {
    this.#shop = shop;
  }

  /** As {@link Shop.discover}. */
  discover(nodes: number): Promise<void> {
    return this.#shop.discover(nodes);
  }

  /** Calls until so many nodes have answered. */
  async connect(nodes: number): Promise<void> {
    await this.#shop.discover(nodes);
    const answered = new Set<number>();
    while (answered.size < nodes) {
      await this.#shop.get(20_000).then((host) => answered.add(host), () => sleep(100));
    }
  }

  /** Starts the load. */
  start(load: Load): void {
    this.#load = this.#call(load);
  }

  /** Makes no further calls, and returns {@link calls}. */
  stop(): Promise<Call[]> {
    this.#stopped = true;
    return this.calls();
  }

  /** Returns all calls, when the load has ended. */
  async calls(): Promise<Call[]> {
    await this.#load;
    return this.#ended;
  }

  /**
   * Waits until a host has answered a call that began after a time.
   *
   * @returns The ms from that time to the answer, or `null` if there is none within `limit` ms.
   */
  async answerOf(host: number, { since, limit }: { since: number; limit: number }): Promise<number | null> {
    for (; Date.now() < since + limit; await sleep(250)) {
      const first = this.#ended.find((call) => call.host === host && call.began >= since);
      if (first !== undefined) return first.ended - since;
    }
    return null;
  }

  /** Downloads several bodies at once. Returns the errors. */
  async download(sizes: readonly number[]): Promise<string[]> {
    const results = await Promise.allSettled(sizes.map(async (bytes) => {
      const { length } = await this.#shop.download(bytes, 60_000);
      if (length !== bytes) throw new Error(`${length} of ${bytes} bytes arrived`);
    }));
    return results.flatMap((result) => result.status === "rejected" ? [String(result.reason)] : []);
  }

  /** Reads a stream to its end. */
  async read(input: Items): Promise<Stream> {
    const began = Date.now();
    let bytes = 0;
    try {
      for await (const item of this.#shop.items(input)) {
        bytes += item.length;
        this.#firstItem.resolve();
      }
      return { began, ended: Date.now(), bytes };
    } catch (error) {
      return { began, ended: Date.now(), bytes, error: String(error) };
    }
  }

  /** Resolves when {@link read} has an item. */
  firstItem(): Promise<void> {
    return this.#firstItem.promise;
  }

  async #call({ rate = 30, timeout = 5_000, count = Infinity }: Load): Promise<void> {
    const start = performance.now();
    const calls: Promise<unknown>[] = [];
    for (let index = 0; index < count && !this.#stopped; index++) {
      const idempotent = index % 2 === 0;
      const began = Date.now();
      calls.push(
        this.#shop[idempotent ? "get" : "put"](timeout)
          .then((host) => ({ host }), (error) => ({ error: String(error) }))
          .then((outcome) => this.#ended.push({ idempotent, began, ended: Date.now(), ...outcome })),
      );
      await sleep(Math.max(0, start + (index + 1) * 1_000 / rate - performance.now()));
    }
    await Promise.all(calls);
  }
}
