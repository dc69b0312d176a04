/**
 * Limits how many operations run at once.
 *
 * @module
 */

import { untilAborted } from "./async.ts";

/** A semaphore. It grants a limited number of slots, in the order in which they are requested. */
export class Semaphore {
  /** The operations that wait for a free slot, oldest first. */
  readonly #waiters = new Set<() => void>();
  #freeSlots: number;

  constructor(count: number) {
    this.#freeSlots = count;
  }

  /**
   * Waits for a free slot. Disposing the result releases the slot.
   *
   * @throws The signal's reason, if the signal is aborted before a slot is granted.
   */
  async take(signal?: AbortSignal): Promise<Disposable> {
    signal?.throwIfAborted();
    if (this.#freeSlots > 0) this.#freeSlots--;
    else {
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#waiters.add(resolve);
      await untilAborted(promise, signal).catch((error) => {
        if (this.#waiters.delete(resolve)) throw error;
      });
    }
    return { [Symbol.dispose]: () => this.#release() };
  }

  /** Runs `work` in a slot. With a single slot, each operation begins after the earlier ones have ended or failed. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    using _slot = await this.take();
    return await work();
  }

  #release(): void {
    const [nextWaiter] = this.#waiters;
    if (nextWaiter === undefined) this.#freeSlots++;
    else {
      this.#waiters.delete(nextWaiter);
      nextWaiter();
    }
  }
}
