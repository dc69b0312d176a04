/**
 * Shares the event loop between the searches of one store and all other work. SQLite runs on this thread, so
 * consecutive searches would otherwise never let a timer fire.
 *
 * @module
 */

import type { System } from "../../../runtime/base/system/platform.ts";

/** How long searches may run before they wait for the next tick of the event loop, in ms. */
const TIME_PER_TICK = 4;

/**
 * Runs slices of work within a time budget per tick of the event loop. On a virtual clock, slices take no time, so a
 * slice waits only if it uses `afterTurn`.
 */
export class TimeBudget {
  readonly #system: Pick<System, "clock" | "platform">;
  /**
   * The waiting slices, oldest first. A long search rejoins at the end for each slice, so it does not delay a short
   * search for long.
   */
  readonly #waitingSlices: (() => void)[] = [];
  /** The time that slices have used since the last tick for which a slice waited, in ms. */
  #spentTime = 0;

  constructor(system: Pick<System, "clock" | "platform">) {
    this.#system = system;
  }

  /** Runs a slice now if the budget has time left, and otherwise in a later tick of the event loop. */
  async run<T>(slice: () => T): Promise<T> {
    return this.#spentTime < TIME_PER_TICK ? this.#runTimed(slice) : await this.afterTurn(slice);
  }

  /** Runs a slice in a later tick of the event loop, after the slices that are already waiting. */
  afterTurn<T>(slice: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      const start = (): void => {
        try {
          resolve(this.#runTimed(slice));
        } catch (error) {
          reject(error);
        }
      };
      if (this.#waitingSlices.push(start) === 1) this.#system.platform.endOfTurn(this.#runWaitingSlices);
    });
  }

  #runTimed<T>(slice: () => T): T {
    const { clock } = this.#system;
    const startedAt = clock.now();
    try {
      return slice();
    } finally {
      this.#spentTime += clock.now() - startedAt;
    }
  }

  readonly #runWaitingSlices = (): void => {
    this.#spentTime = 0;
    while (this.#waitingSlices.length > 0 && this.#spentTime < TIME_PER_TICK) this.#waitingSlices.shift()!();
    if (this.#waitingSlices.length > 0) this.#system.platform.endOfTurn(this.#runWaitingSlices);
  };
}
