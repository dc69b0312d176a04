/**
 * Tracks work that takes real time, so that a virtual clock does not advance while that work is running.
 *
 * @module
 */

import { MAX_DELAY } from "../runtime/base/system/clock.ts";

// Capture the real timer functions at import time, because a test may replace them later.
// deno-lint-ignore muon/globals
const { setTimeout: setRealTimer, clearTimeout: clearRealTimer } = globalThis;

/** Counts promises of work that takes real time, until they settle. */
export class RealWork {
  #runningCount = 0;
  readonly #waiters = new Set<() => void>();

  /** Whether any tracked work is still running. */
  get isRunning(): boolean {
    return this.#runningCount > 0;
  }

  /** Tracks a promise until it resolves or rejects. */
  add(work: Promise<unknown>): void {
    const onSettled = (): void => {
      this.#runningCount--;
      this.interrupt();
    };
    this.#runningCount++;
    work.then(onSettled, onSettled);
  }

  /** Ends all pending calls of {@link wait}. */
  interrupt(): void {
    for (const onInterrupt of this.#waiters) onInterrupt();
  }

  /**
   * Waits until some work finishes, {@link interrupt} is called, or `ms` of real time have passed. Returns `true` if
   * the time ran out.
   */
  wait(ms: number = Infinity): Promise<boolean> {
    return new Promise((resolve) => {
      const endWait = (hasTimedOut: boolean): void => {
        clearRealTimer(timer);
        this.#waiters.delete(onInterrupt);
        resolve(hasTimedOut);
      };
      const onInterrupt = (): void => endWait(false);
      const timer = setRealTimer(() => endWait(true), Math.min(ms, MAX_DELAY));
      this.#waiters.add(onInterrupt);
    });
  }
}
