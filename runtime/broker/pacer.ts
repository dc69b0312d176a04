/**
 * Spreads the start of handlers over turns of the event loop.
 *
 * @module
 */

import type { Clock } from "../system/clock.ts";
import type { Platform } from "../system/platform.ts";

/** How many times more handlers may start in a turn than in the one before. */
const GROWTH = 4;

/** Options of {@link Pacer}. */
export interface PacerOptions {
  /** Measures the turns. */
  readonly clock: Clock;
  /** Ends a turn. `undefined`: everything starts at once. */
  readonly platform: Pick<Platform, "endOfTurn"> | undefined;
  /** How long a turn may take, in ms. */
  readonly budget: number;
}

/**
 * Starts as many handlers in a turn as fit into a time budget, judged by the last turn. Otherwise 64 handlers that compute
 * for 150 ms each would run without a break, and no reservation could be renewed for 10 s.
 */
export class Pacer {
  readonly #options: PacerOptions;
  readonly #waiting: (() => void)[] = [];
  #limit = 1;
  #started = 0;
  #turnBegan = -Infinity;

  constructor(options: PacerOptions) {
    this.#options = options;
  }

  /** Calls `start` in this turn or a later one, in order. */
  add(start: () => void): void {
    if (this.#options.platform === undefined) return start();
    this.#waiting.push(start);
    this.#pump();
  }

  #pump(): void {
    while (this.#waiting.length > 0 && this.#started < this.#limit) {
      if (this.#started++ === 0) this.#beginTurn();
      this.#waiting.shift()!();
    }
  }

  #beginTurn(): void {
    const { clock, platform, budget } = this.#options;
    const now = clock.now();
    // What was measured before a pause says little about the next burst.
    if (now - this.#turnBegan > 2 * budget) this.#limit = 1;
    this.#turnBegan = now;
    platform!.endOfTurn(() => {
      const fit = Math.floor(this.#started * budget / (clock.now() - now));
      this.#limit = Math.max(1, Math.min(fit, Math.max(this.#limit, this.#started * GROWTH)));
      this.#started = 0;
      this.#pump();
    });
  }
}
