/**
 * Sends one batch at a time. What arrives meanwhile shares the next one.
 *
 * @module
 */

import type { Platform } from "../system/platform.ts";

/** Size from which a batch takes no further item, in bytes. */
const FULL = 2 ** 20;

/** Options of {@link OrderedBatches}. */
export interface OrderedBatchesOptions<T, R> {
  /** Sends items, and returns a function that gives the result of each. */
  readonly send: (items: readonly T[]) => Promise<(item: T) => R>;
  /** Maximum number of items in a batch. */
  readonly most: number;
  /** Size of an item in bytes. @default {0} */
  readonly sizeOf?: (item: T) => number;
  /** Runs a function at the end of the turn. */
  readonly platform: Pick<Platform, "endOfTurn">;
}

interface Waiting<T, R> extends PromiseWithResolvers<R> {
  readonly item: T;
  readonly signal: AbortSignal | undefined;
}

/** Collects items, and sends them in order. */
export class OrderedBatches<T, R> {
  readonly #options: OrderedBatchesOptions<T, R>;
  readonly #waiting = new Set<Waiting<T, R>>();
  #sending = false;
  #last: Promise<R> | undefined;

  constructor(options: OrderedBatchesOptions<T, R>) {
    this.#options = options;
  }

  /** Adds an item. It is left out if its signal is aborted before its turn. */
  add(item: T, signal?: AbortSignal): Promise<R> {
    const { promise, resolve, reject } = Promise.withResolvers<R>();
    this.#waiting.add({ promise, resolve, reject, item, signal });
    if (!this.#sending) this.#options.platform.endOfTurn(() => void this.#sendAll());
    this.#sending = true;
    return this.#last = promise;
  }

  /** The result of the last item; `undefined` if all are sent. */
  get sent(): Promise<R> | undefined {
    return this.#last;
  }

  async #sendAll(): Promise<void> {
    while (this.#waiting.size > 0) {
      const batch = this.#next();
      if (batch.length === 0) break;
      try {
        const resultOf = await this.#options.send(batch.map(({ item }) => item));
        for (const { item, resolve } of batch) resolve(resultOf(item));
      } catch (error) {
        // The server is away or refuses. Those behind would wait as long for the same error.
        for (const { reject } of [...batch, ...this.#waiting]) reject(error);
        this.#waiting.clear();
      }
    }
    this.#sending = false;
    this.#last = undefined;
  }

  #next(): Waiting<T, R>[] {
    const batch: Waiting<T, R>[] = [];
    const { most } = this.#options;
    let size = 0;
    for (const waiting of this.#waiting) {
      this.#waiting.delete(waiting);
      if (waiting.signal?.aborted) waiting.reject(waiting.signal.reason);
      else if (batch.push(waiting) === most || (size += this.#options.sizeOf?.(waiting.item) ?? 0) >= FULL) {
        break;
      }
    }
    return batch;
  }
}
