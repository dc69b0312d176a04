/**
 * Sends what is asked for in one turn of the event loop together.
 *
 * @module
 */

import type { Platform } from "../../../runtime/system/platform.ts";

/** Options of {@link Batches}. */
export interface BatchesOptions<T, R> {
  /** Sends items. The promise is that of each of them. */
  readonly send: (items: readonly T[]) => Promise<R>;
  /** Size of an item in bytes. */
  readonly sizeOf: (item: T) => number;
  /** Runs a function at the end of the turn. */
  readonly platform: Pick<Platform, "endOfTurn">;
}

/** Maximum number of items that are sent together, so that they do not block the server. */
export const COUNT = 1_024;
/** Maximum total size of items that are sent together, in bytes. A larger one is sent alone. */
const SIZE = 1_048_576;

interface Batch<T, R> {
  readonly items: T[];
  readonly sent: PromiseWithResolvers<R>;
  size: number;
}

/** Collects items, and sends them at the end of the turn. */
export class Batches<T, R> {
  readonly #options: BatchesOptions<T, R>;
  #batch: Batch<T, R> | undefined;

  constructor(options: BatchesOptions<T, R>) {
    this.#options = options;
  }

  /** Adds an item. Resolves or rejects as its batch does. */
  add(item: T): Promise<R> {
    const size = this.#options.sizeOf(item);
    if (this.#batch !== undefined && (this.#batch.items.length === COUNT || this.#batch.size + size > SIZE)) {
      this.#flush(this.#batch);
    }
    const batch = this.#batch ??= this.#begin();
    batch.items.push(item);
    batch.size += size;
    return batch.sent.promise;
  }

  /** Sends the items now. */
  flush(): void {
    if (this.#batch !== undefined) this.#flush(this.#batch);
  }

  #begin(): Batch<T, R> {
    const batch: Batch<T, R> = { items: [], sent: Promise.withResolvers(), size: 0 };
    this.#options.platform.endOfTurn(() => this.#flush(batch));
    return batch;
  }

  #flush(batch: Batch<T, R>): void {
    if (this.#batch !== batch) return; // It is sent already.
    this.#batch = undefined;
    this.#options.send(batch.items).then(batch.sent.resolve, batch.sent.reject);
  }
}
