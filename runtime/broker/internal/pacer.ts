/**
 * Spreads the starts of handlers over several ticks of the event loop.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";
import type { Platform } from "../../base/system/platform.ts";

/** Maximum factor by which the number of started handlers grows from one tick of the event loop to the next. */
const MAX_GROWTH_FACTOR = 4;

/** Options of {@link Pacer}. */
export interface PacerOptions {
  /** Measures how long each tick of the event loop takes. */
  readonly clock: Clock;
  /** Detects the end of a tick of the event loop. If `undefined`, all handlers start at once. */
  readonly platform: Pick<Platform, "endOfTurn"> | undefined;
  /** How long a tick of the event loop may take, in ms. */
  readonly budget: number;
}

/**
 * Starts only as many handlers in one tick of the event loop as fit into a time budget, estimated from the previous
 * tick. Otherwise 64 handlers that compute for 150 ms each would run without a break, and no reservation could be
 * renewed for 10 s.
 */
export class Pacer {
  readonly #options: PacerOptions;
  readonly #waitingStarts: (() => void)[] = [];
  #maxStartsPerTick = 1;
  #startedInTick = 0;
  #tickBeganAt = -Infinity;

  constructor(options: PacerOptions) {
    this.#options = options;
  }

  /**
   * Calls `start` in the current tick of the event loop or in a later tick. Calls keep the order in which they were
   * added.
   */
  add(start: () => void): void {
    if (this.#options.platform === undefined) return start();
    this.#waitingStarts.push(start);
    this.#startWaiting();
  }

  #startWaiting(): void {
    while (this.#waitingStarts.length > 0 && this.#startedInTick < this.#maxStartsPerTick) {
      if (this.#startedInTick++ === 0) this.#beginTick();
      this.#waitingStarts.shift()!();
    }
  }

  #beginTick(): void {
    const { clock, platform, budget } = this.#options;
    const now = clock.now();
    // After an idle period, reset the limit to one handler, because the old measurement says little about the next
    // burst.
    if (now - this.#tickBeganAt > 2 * budget) this.#maxStartsPerTick = 1;
    this.#tickBeganAt = now;
    platform!.endOfTurn(() => {
      const startsWithinBudget = Math.floor(this.#startedInTick * budget / (clock.now() - now));
      this.#maxStartsPerTick = Math.max(
        1,
        Math.min(
          startsWithinBudget,
          Math.max(this.#maxStartsPerTick, this.#startedInTick * MAX_GROWTH_FACTOR),
        ),
      );
      this.#startedInTick = 0;
      this.#startWaiting();
    });
  }
}
