/**
 * Lets timers, signals and other calls run during a loop that publishes.
 *
 * @module
 */

import type { Platform } from "../system/platform.ts";

/** Maximum number of publications before the loop yields to the event loop. */
const MAX_BURST = 64;

/**
 * Counts publications that complete without I/O, and regularly yields to the event loop. Otherwise `for (;;) await
 * broker.publish(…)` would run only in microtasks, and would block all timers, signals and other calls of the process.
 *
 * @example
 * ```ts
 * const loop = new FairLoop(system.platform);
 * await loop.next(); // In each `publish`
 * ```
 */
export class FairLoop {
  readonly #platform: Pick<Platform, "endOfTurn"> | undefined;
  #count = 0;

  /** @param platform The platform. If `undefined`, the loop never yields. */
  constructor(platform: Pick<Platform, "endOfTurn"> | undefined) {
    this.#platform = platform;
  }

  /**
   * Counts one publication. Every 64th call returns a promise that resolves after a tick of the event loop. Other calls
   * return `undefined`.
   */
  next(): Promise<void> | undefined {
    if (this.#platform === undefined || ++this.#count < MAX_BURST) return undefined;
    this.#count = 0;
    return new Promise((resolve) => this.#platform!.endOfTurn(resolve));
  }
}
