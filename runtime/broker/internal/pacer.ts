/**
 * Spreads the starts of handlers over several ticks of the event loop.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";
import type { Platform } from "../../base/system/platform.ts";

/** Maximum factor by which the number of started handlers grows from one tick of the event loop to the next. */
const MAX_GROWTH_FACTOR = 4;

/**
 * How long a reserved message may wait for the start of its handler, in ms. Then it goes back to its queue, because only
 * the broker obeys a pause and a purge. With {@link MAX_TICK_BUDGET} before and after this wait, a handler begins within
 * the two seconds that a pause may take.
 */
export const MAX_START_DELAY = 750;
/** The longest time that the handlers of one tick should take together, in ms. */
export const MAX_TICK_BUDGET = 500;

/** The start of a handler. */
export interface HandlerStart {
  /** Starts the handler. */
  readonly start: () => void;
  /** Called instead of `start` if the handler has waited for more than {@link MAX_START_DELAY}. @default {it waits on} */
  readonly giveBack?: (() => void) | undefined;
}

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
  readonly #waitingStarts: (HandlerStart & { readonly since: number })[] = [];
  #maxStartsPerTick = 1;
  #startedInTick = 0;
  #tickBeganAt = -Infinity;

  constructor(options: PacerOptions) {
    this.#options = options;
  }

  /** How many handlers start in the next tick. */
  get startsPerTick(): number {
    return this.#maxStartsPerTick;
  }

  /** Resolves when no handler waits, and the last tick has been measured. */
  async whenIdle(): Promise<void> {
    const { platform } = this.#options;
    while (this.#startedInTick > 0) await new Promise<void>((resolve) => platform!.endOfTurn(resolve));
  }

  /**
   * Calls `start` in the current tick of the event loop or in a later tick. Calls keep the order in which they were
   * added.
   */
  add({ start, giveBack }: HandlerStart): void {
    const { clock, platform } = this.#options;
    if (platform === undefined) return start();
    if (this.#waitingStarts.length === 0 && this.#hasRoom) return this.#start(start);
    this.#waitingStarts.push({ start, giveBack, since: clock.now() });
  }

  get #hasRoom(): boolean {
    return this.#startedInTick < this.#maxStartsPerTick;
  }

  #start(start: () => void): void {
    if (this.#startedInTick++ === 0) this.#beginTick();
    start();
  }

  #startWaiting(): void {
    while (this.#waitingStarts.length > 0 && this.#hasRoom) {
      const { start, giveBack, since } = this.#waitingStarts.shift()!;
      if (giveBack !== undefined && this.#options.clock.now() - since > MAX_START_DELAY) giveBack();
      else this.#start(start);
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
