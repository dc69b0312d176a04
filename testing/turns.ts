/**
 * Turns of a virtual event loop.
 *
 * @module
 */

/** Runs work in the order in which it was posted. */
export interface Turns {
  /** Runs `work` after the work that was posted before. */
  post(work: () => void): void;
}

/**
 * Turns made of microtasks. Each turn begins after {@link MICROTASKS} rounds of microtasks. Nothing waits for the
 * machine, so the order is the same in every run.
 */
export class MicrotaskTurns implements Turns {
  #queue: (() => void)[] = [];
  #running = false;

  post(work: () => void): void {
    this.#queue.push(work);
    if (!this.#running) void this.#run();
  }

  async #run(): Promise<void> {
    this.#running = true;
    while (this.#queue.length > 0) {
      await rounds();
      const due = this.#queue;
      this.#queue = [];
      for (const work of due) work();
    }
    this.#running = false;
  }
}

/**
 * Rounds of microtasks before a turn. High enough that responses sent at once share a turn. Low enough that a call and
 * its response fit into the 64 rounds that `VirtualClock` waits before it advances.
 */
const MICROTASKS = 4;

async function rounds(): Promise<void> {
  for (let i = 0; i < MICROTASKS; i++) await undefined;
}

// Read at the import, as a test may replace the timers later.
// deno-lint-ignore muon/globals
const later: (callback: () => void) => unknown = globalThis.setImmediate ?? setTimeout;

/** Resolves in a later turn of the real event loop, and so after all microtasks, however many they are. */
export function realTurn(): Promise<void> {
  return new Promise((resolve) => later(resolve));
}
