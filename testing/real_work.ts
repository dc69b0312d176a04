/**
 * Work that takes real time, which a virtual clock must not overtake.
 *
 * @module
 */

import { MAX_DELAY } from "../runtime/system/clock.ts";

// Read at the import, as a test may replace the timers later.
// deno-lint-ignore muon/globals
const { setTimeout: setRealTimer, clearTimeout: clearRealTimer } = globalThis;

/** Counts promises until they settle. */
export class RealWork {
  #running = 0;
  readonly #waiting = new Set<() => void>();

  /** Whether some work has not ended. */
  get isRunning(): boolean {
    return this.#running > 0;
  }

  /** Counts work until it succeeds or fails. */
  add(work: Promise<unknown>): void {
    const ended = (): void => {
      this.#running--;
      this.interrupt();
    };
    this.#running++;
    work.then(ended, ended);
  }

  /** Ends each {@link wait}. */
  interrupt(): void {
    for (const interrupted of this.#waiting) interrupted();
  }

  /** Waits until some work ends, for an {@link interrupt}, or for `ms` of real time. Returns whether that time is over. */
  wait(ms: number = Infinity): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (isOver: boolean): void => {
        clearRealTimer(timer);
        this.#waiting.delete(interrupted);
        resolve(isOver);
      };
      const interrupted = (): void => end(false);
      const timer = setRealTimer(() => end(true), Math.min(ms, MAX_DELAY));
      this.#waiting.add(interrupted);
    });
  }
}
