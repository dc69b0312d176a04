/**
 * Shares the event loop between the searches of one store and all other work. SQLite runs on this thread, so searches that
 * follow each other would otherwise never let a timer fire.
 *
 * @module
 */

import type { System } from "../../../../runtime/system/platform.ts";

/** The time after which searches wait for the next turn of the event loop, in ms. */
const BUDGET = 4;

/** Runs slices of work. On a virtual clock they take no time, so only a slice that asks for a turn waits. */
export class TimeBudget {
  readonly #system: Pick<System, "clock" | "platform">;
  /** The slices that wait, oldest first. A long search joins at the end each time, so it delays no short search for long. */
  readonly #waiting: (() => void)[] = [];
  /** The time that slices have taken since the last turn for which any has waited, in ms. */
  #spent = 0;

  constructor(system: Pick<System, "clock" | "platform">) {
    this.#system = system;
  }

  /** Runs a slice now if there is time left, and otherwise after a turn. */
  async run<T>(slice: () => T): Promise<T> {
    return this.#spent < BUDGET ? this.#timed(slice) : await this.afterTurn(slice);
  }

  /** Runs a slice after a turn of the event loop, and after the slices that wait already. */
  afterTurn<T>(slice: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      const start = (): void => {
        try {
          resolve(this.#timed(slice));
        } catch (error) {
          reject(error);
        }
      };
      if (this.#waiting.push(start) === 1) this.#system.platform.endOfTurn(this.#turn);
    });
  }

  #timed<T>(slice: () => T): T {
    const { clock } = this.#system;
    const began = clock.now();
    try {
      return slice();
    } finally {
      this.#spent += clock.now() - began;
    }
  }

  readonly #turn = (): void => {
    this.#spent = 0;
    while (this.#waiting.length > 0 && this.#spent < BUDGET) this.#waiting.shift()!();
    if (this.#waiting.length > 0) this.#system.platform.endOfTurn(this.#turn);
  };
}
