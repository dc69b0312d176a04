/**
 * Limits how many events the sidecar posts at once.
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
}
