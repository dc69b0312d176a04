/**
 * Timers that end together.
 *
 * @module
 */

import type { Clock, Timer } from "../../system/clock.ts";

/** A clock whose timers can all be cancelled at once. */
export class Timers implements Clock {
  readonly #clock: Clock;
  readonly #active = new Set<Timer>();
  #stopped = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  now(): number {
    return this.#clock.now();
  }

  wall(): number {
    return this.#clock.wall();
  }

  after(ms: number, callback: () => void): Timer {
    if (this.#stopped) return { cancel() {} };
    const timer = this.#clock.after(ms, () => {
      this.#active.delete(timer);
      callback();
    });
    this.#active.add(timer);
    return { cancel: () => void (this.#active.delete(timer) && timer.cancel()) };
  }

  /** Cancels all timers, also future ones. */
  stop(): void {
    this.#stopped = true;
    for (const timer of this.#active) timer.cancel();
    this.#active.clear();
  }
}

/**
 * Calls back after `ms`. If the timer is more than `late` ms late, it waits for another `grace` ms. An event loop that
 * was blocked runs its timers before it reads the packets that have arrived, so the response may already be there.
 */
export function afterReading(
  clock: Clock,
  { ms, late, grace }: { readonly ms: number; readonly late: number; readonly grace: number },
  callback: () => void,
): Timer {
  const due = clock.now() + ms;
  let timer = clock.after(ms, () => {
    if (clock.now() - due > late) timer = clock.after(grace, callback);
    else callback();
  });
  return { cancel: () => timer.cancel() };
}
