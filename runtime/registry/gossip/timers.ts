/**
 * Timer helpers for the gossip registry.
 *
 * @module
 */

import type { Clock, Timer } from "../../base/system/clock.ts";

/** A clock whose timers can all be cancelled at once. */
export class StoppableClock implements Clock {
  readonly #clock: Clock;
  readonly #activeTimers = new Set<Timer>();
  #isStopped = false;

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
    if (this.#isStopped) return { cancel() {} };
    const timer = this.#clock.after(ms, () => {
      this.#activeTimers.delete(timer);
      callback();
    });
    this.#activeTimers.add(timer);
    return { cancel: () => void (this.#activeTimers.delete(timer) && timer.cancel()) };
  }

  /** Cancels all timers. Timers that are set afterwards never fire. */
  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#activeTimers) timer.cancel();
    this.#activeTimers.clear();
  }
}

/**
 * Calls `callback` after `ms`. If the timer fires more than `late` ms late, it waits for another `grace` ms first. The
 * reason is that an event loop that was blocked runs its timers before it reads the packets that have arrived, so the
 * awaited response may already be there.
 */
export function afterWithReadGrace(
  clock: Clock,
  { ms, late, grace }: { readonly ms: number; readonly late: number; readonly grace: number },
  callback: () => void,
): Timer {
  const dueAt = clock.now() + ms;
  let timer = clock.after(ms, () => {
    if (clock.now() - dueAt > late) timer = clock.after(grace, callback);
    else callback();
  });
  return { cancel: () => timer.cancel() };
}
