/**
 * A clock that moves only when a test advances it.
 *
 * @module
 */

import type { Clock, Timer } from "../runtime/system/clock.ts";
import { TimerHeap } from "./timer_heap.ts";
import { realTurn } from "./turns.ts";

/**
 * A {@link Clock} that moves only with {@link VirtualClock.advance}. Deadlines, retries and expiry can be tested
 * without waiting. Timers fire by time, then in the order in which they were set.
 *
 * @example
 * ```ts
 * const clock = new VirtualClock();
 * let rang = false;
 * clock.after(1_000, () => rang = true);
 * await clock.advance(999); // rang is false
 * await clock.advance(1); // rang is true
 * ```
 */
export class VirtualClock implements Clock {
  /** Tells muon that this clock does not move by itself. */
  readonly virtual?: boolean = true;
  #now: number;
  #skew = 0;
  readonly #timers = new TimerHeap();
  readonly #settle: () => Promise<void>;
  /** Set the timers of {@link at} anew. */
  readonly #afterJump = new Set<() => void>();
  /** Number of calls of {@link nextTurn}. */
  #turns = 0;

  /**
   * Creates a clock.
   *
   * @param options `start`: the initial time, in ms since the epoch. `settle`: lets work that a timer started continue
   * before the next timer fires. By default it waits for some microtasks, which is enough for work without I/O.
   */
  constructor(options: { readonly start?: number; readonly settle?: () => Promise<void> } = {}) {
    this.#now = options.start ?? 1_700_000_000_000;
    this.#settle = options.settle ?? microtasks;
  }

  /** Number of active timers. */
  get pending(): number {
    return this.#timers.size;
  }

  /** The steady time, in ms. It never goes back. */
  now(): number {
    return this.#now;
  }

  /** The wall-clock time, in ms since the epoch. It can {@link jump}. */
  wall(): number {
    return this.#now + this.#skew;
  }

  /** Moves the wall clock by `ms`, but not the steady clock, as when a machine's time is set. */
  jump(ms: number): void {
    this.#skew += ms;
    for (const setAnew of this.#afterJump) setAnew();
  }

  /** Calls `callback` once, when the wall clock has reached `time`. After a {@link jump} past it, the next advance does. */
  at(time: number, callback: () => void): Timer {
    let timer: Timer | undefined;
    const set = (): void => {
      timer?.cancel();
      timer = this.after(Math.max(0, time - this.wall()), () => {
        this.#afterJump.delete(set);
        callback();
      });
    };
    set();
    this.#afterJump.add(set);
    return {
      cancel: () => {
        this.#afterJump.delete(set);
        timer!.cancel();
      },
    };
  }

  /** Resolves after all microtasks. From its first call on, {@link advance} waits for all microtasks after each timer. */
  nextTurn(): Promise<void> {
    this.#turns++;
    return realTurn();
  }

  /**
   * Calls `callback` once, after `ms`.
   *
   * @throws {RangeError} If `ms` is negative or not a number.
   */
  after(ms: number, callback: () => void): Timer {
    if (!(ms >= 0)) throw new RangeError(`Timer delay must be at least 0 ms: current value is ${ms}`);
    const timer = this.#timers.add(this.#now + ms, callback);
    return { cancel: () => this.#timers.remove(timer) };
  }

  /**
   * Advances the clock by `ms` milliseconds. Timers that become due fire at their own time.
   *
   * @param ms Milliseconds to advance.
   */
  async advance(ms: number): Promise<void> {
    const end = this.#now + ms;
    do {
      await this.#settle();
      for (let turns = 0; turns !== this.#turns;) {
        turns = this.#turns;
        await realTurn();
        if (this.#settle !== microtasks) await this.#settle();
      }
    } while (this.step(end));
    this.#now = end;
  }

  /**
   * Advances the clock to the next timer, and fires it.
   *
   * @param end The latest time to advance to, as {@link now} returns it.
   * @returns `false` if no timer is due until then.
   */
  step(end: number = Number.POSITIVE_INFINITY): boolean {
    const next = this.#timers.first;
    if (next === undefined || next.at > end) return false;
    this.#timers.remove(next);
    this.#now = Math.max(this.#now, next.at);
    next.callback();
    return true;
  }
}

async function microtasks(): Promise<void> {
  for (let i = 0; i < 64; i++) await undefined;
}
