/**
 * Collects the items that are added in one tick of the event loop, and sends them as one batch.
 *
 * @module
 */

import type { Platform } from "../../../runtime/base/system/platform.ts";

/** Options of {@link Batches}. */
export interface BatchesOptions<T, R> {
  /** Sends a batch. Its promise becomes the result of every item in the batch. */
  readonly send: (items: readonly T[]) => Promise<R>;
  /** Size of an item in bytes. */
  readonly sizeOf: (item: T) => number;
  /** Runs a function at the end of the current tick of the event loop. */
  readonly platform: Pick<Platform, "endOfTurn">;
}

/** The maximum number of items in a batch, so that a batch does not block the server. */
export const MAX_BATCH_ITEMS = 1_024;
/** The maximum total size of a batch, in bytes. A larger item is sent alone. */
const MAX_BATCH_BYTES = 1_048_576;

interface Batch<T, R> {
  readonly items: T[];
  readonly sent: PromiseWithResolvers<R>;
  size: number;
}

/** Collects items, and sends them as a batch at the end of the current tick of the event loop. */
export class Batches<T, R> {
  readonly #options: BatchesOptions<T, R>;
  #batch: Batch<T, R> | undefined;

  constructor(options: BatchesOptions<T, R>) {
    this.#options = options;
  }

  /** Adds an item. Resolves or rejects as its batch does. */
  add(item: T): Promise<R> {
    const size = this.#options.sizeOf(item);
    if (
      this.#batch !== undefined &&
      (this.#batch.items.length === MAX_BATCH_ITEMS || this.#batch.size + size > MAX_BATCH_BYTES)
    ) {
      this.#sendBatch(this.#batch);
    }
    const batch = this.#batch ??= this.#startBatch();
    batch.items.push(item);
    batch.size += size;
    return batch.sent.promise;
  }

  /** Sends the items now. */
  flush(): void {
    if (this.#batch !== undefined) this.#sendBatch(this.#batch);
  }

  #startBatch(): Batch<T, R> {
    const batch: Batch<T, R> = { items: [], sent: Promise.withResolvers(), size: 0 };
    this.#options.platform.endOfTurn(() => this.#sendBatch(batch));
    return batch;
  }

  #sendBatch(batch: Batch<T, R>): void {
    if (this.#batch !== batch) return; // The batch was already sent.
    this.#batch = undefined;
    this.#options.send(batch.items).then(batch.sent.resolve, batch.sent.reject);
  }
}
