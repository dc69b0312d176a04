/**
 * Limits how many operations run at once.
 *
 * @module
 */

/** A semaphore. It grants a limited number of slots, in the order in which they are requested. */
export class Semaphore {
  readonly #waiters: (() => void)[] = [];
  #freeSlots: number;

  constructor(count: number) {
    this.#freeSlots = count;
  }

  /** Waits for a free slot. Disposing the result releases the slot. */
  async take(): Promise<Disposable> {
    if (this.#freeSlots > 0) this.#freeSlots--;
    else await new Promise<void>((resolve) => this.#waiters.push(resolve));
    return {
      [Symbol.dispose]: () => {
        const nextWaiter = this.#waiters.shift();
        if (nextWaiter === undefined) this.#freeSlots++;
        else nextWaiter();
      },
    };
  }

  /** Runs `work` in a slot. With a single slot, each operation begins after the earlier ones have ended or failed. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    using _slot = await this.take();
    return await work();
  }
}
