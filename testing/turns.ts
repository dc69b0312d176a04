/**
 * The ticks ("turns") of a virtual event loop.
 *
 * @module
 */

/** Runs work in the order in which it was posted. */
export interface Turns {
  /** Runs `work` after all work that was posted earlier. */
  post(work: () => void): void;
}

/**
 * Simulates ticks of the event loop with microtasks. Each tick begins after {@link MICROTASK_ROUNDS} rounds of
 * microtasks. Nothing waits for real timers or I/O, so the order is the same in every run.
 */
export class MicrotaskTurns implements Turns {
  #queue: (() => void)[] = [];
  #isRunning = false;

  post(work: () => void): void {
    this.#queue.push(work);
    if (!this.#isRunning) void this.#run();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#queue.length > 0) {
      await waitMicrotaskRounds();
      const dueTasks = this.#queue;
      this.#queue = [];
      for (const task of dueTasks) task();
    }
    this.#isRunning = false;
  }
}

/**
 * The number of microtask rounds before each tick. It is high enough that responses which are sent together share a
 * tick. It is low enough that a call and its response fit into the 64 rounds that `VirtualClock` waits before it
 * advances.
 */
const MICROTASK_ROUNDS = 4;

async function waitMicrotaskRounds(): Promise<void> {
  for (let i = 0; i < MICROTASK_ROUNDS; i++) await undefined;
}

// Capture the real timer function at import time, because a test may replace the timers later.
// deno-lint-ignore muon/globals
const scheduleRealTick: (callback: () => void) => unknown = globalThis.setImmediate ?? setTimeout;

/** Resolves in a later tick of the real event loop, and so after all pending microtasks, however many there are. */
export function realTurn(): Promise<void> {
  return new Promise((resolve) => scheduleRealTick(resolve));
}
