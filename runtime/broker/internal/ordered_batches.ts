/**
 * Sends one batch at a time. Items that arrive while a batch is being sent go into the next batch.
 *
 * @module
 */

import type { Platform } from "../../base/system/platform.ts";

/** A batch is full when its items reach this size, in bytes. */
const MAX_BATCH_BYTES = 2 ** 20;

/** Options of {@link OrderedBatches}. */
export interface OrderedBatchesOptions<T, R> {
  /** Sends items, and returns a function that gives the result of each. */
  readonly send: (items: readonly T[]) => Promise<(item: T) => R>;
  /** Maximum number of items in a batch. */
  readonly most: number;
  /** Size of an item in bytes. @default {0} */
  readonly sizeOf?: (item: T) => number;
  /** Runs a function at the end of the current tick of the event loop. */
  readonly platform: Pick<Platform, "endOfTurn">;
}

interface WaitingItem<T, R> extends PromiseWithResolvers<R> {
  readonly item: T;
  readonly signal: AbortSignal | undefined;
}

/** Collects items, and sends them in order. */
export class OrderedBatches<T, R> {
  readonly #options: OrderedBatchesOptions<T, R>;
  readonly #waitingItems = new Set<WaitingItem<T, R>>();
  #isSending = false;
  #lastResult: Promise<R> | undefined;

  constructor(options: OrderedBatchesOptions<T, R>) {
    this.#options = options;
  }

  /** Adds an item. The item is not sent if its signal is aborted before its batch is formed. */
  add(item: T, signal?: AbortSignal): Promise<R> {
    const { promise, resolve, reject } = Promise.withResolvers<R>();
    this.#waitingItems.add({ promise, resolve, reject, item, signal });
    if (!this.#isSending) this.#options.platform.endOfTurn(() => void this.#sendAll());
    this.#isSending = true;
    return this.#lastResult = promise;
  }

  /** The promise for the result of the item that was added last; `undefined` if all items have been sent. */
  get sent(): Promise<R> | undefined {
    return this.#lastResult;
  }

  async #sendAll(): Promise<void> {
    while (this.#waitingItems.size > 0) {
      const batch = this.#takeNextBatch();
      if (batch.length === 0) break;
      try {
        const resultOf = await this.#options.send(batch.map(({ item }) => item));
        for (const { item, resolve } of batch) resolve(resultOf(item));
      } catch (error) {
        // Reject the waiting items too. The server is unreachable or refuses, so they would wait just as long for the
        // same error.
        for (const { reject } of [...batch, ...this.#waitingItems]) reject(error);
        this.#waitingItems.clear();
      }
    }
    this.#isSending = false;
    this.#lastResult = undefined;
  }

  #takeNextBatch(): WaitingItem<T, R>[] {
    const batch: WaitingItem<T, R>[] = [];
    const { most: maxItems } = this.#options;
    let size = 0;
    for (const waitingItem of this.#waitingItems) {
      this.#waitingItems.delete(waitingItem);
      if (waitingItem.signal?.aborted) waitingItem.reject(waitingItem.signal.reason);
      else if (
        batch.push(waitingItem) === maxItems ||
        (size += this.#options.sizeOf?.(waitingItem.item) ?? 0) >= MAX_BATCH_BYTES
      ) {
        break;
      }
    }
    return batch;
  }
}
