/**
 * A clock that moves only when a test advances it.
 *
 * @module
 */

import type { Clock, Timer, TimerOptions } from "../runtime/base/system/clock.ts";
import { type HeapTimer, TimerHeap } from "../runtime/base/util/timer_heap.ts";
import { checkOptionNames } from "../runtime/base/util/unknown_options.ts";
import { RealWork } from "./real_work.ts";
import { realTurn } from "./turns.ts";

interface VirtualTimer extends HeapTimer {
  /** What it calls. */
  readonly callback: () => void;
  /** Whether it only repeats a poll or a renewal. */
  readonly routine: boolean;
}

/** The longest advance in which routine timers fire like all others, in ms. */
const LONGEST_EXACT = 600_000;
/** How long the end of an advance waits for a handler, in real ms. The handler may be waiting for a later time. */
const LAST_WAIT = 5_000;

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
  readonly #timers = new TimerHeap<VirtualTimer>();
  readonly #settle: () => Promise<void>;
  /** Set the timers of {@link at} anew. */
  readonly #afterJump = new Set<() => void>();
  /** Grows with each reason to wait for a turn of the real event loop. */
  #turns = 0;
  #order = 0;
  /** Routine timers that are put off, because their last round came after all other timers. */
  readonly #resting = new Set<VirtualTimer>();
  /** The end of the latest long advance. No timer rests beyond it. */
  #restUntil = -Infinity;
  /** When the test or a timer that is no routine could last change something. */
  #changedAt = -Infinity;
  readonly #outside = new RealWork();
  /** `undefined` without `waitForHandlers`. */
  readonly #handlers: RealWork | undefined;

  /**
   * Creates a clock.
   *
   * @param options `start`: the initial time, in ms since the epoch. `settle`: lets work that a timer started continue
   * before the next timer fires. By default it waits for some microtasks, which is enough for work without I/O.
   * `waitForHandlers`: while a subscriber, a step, a job, a readiness check or an outbox is at work, the clock is no
   * faster than real time. Set it if they use a real database or network.
   */
  constructor(
    options: {
      readonly start?: number;
      readonly settle?: () => Promise<void>;
      readonly waitForHandlers?: boolean;
    } = {},
  ) {
    checkOptionNames(options, {
      names: ["start", "settle", "waitForHandlers"],
      of: "VirtualClock",
      takesMore: true,
    });
    this.#now = options.start ?? 1_700_000_000_000;
    this.#settle = options.settle ?? microtasks;
    this.#handlers = options.waitForHandlers ? new RealWork() : undefined;
  }

  /** Number of active timers. */
  get pending(): number {
    return this.#timers.size + this.#resting.size;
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

  /** Lets {@link advance} stand still until real work has ended. The work must not wait for this clock. */
  outside<T>(work: Promise<T>): Promise<T> {
    // The query of a database layer may run again at each call of its `then`.
    const promise = Promise.resolve(work);
    this.#turns++;
    this.#outside.add(promise);
    return promise;
  }

  /** With `waitForHandlers`, lets {@link advance} be no faster than real time until the work has ended. */
  track(work: Promise<unknown>): void {
    if (this.#handlers === undefined) return;
    this.#turns++;
    this.#handlers.add(work);
  }

  /** Returns how late a routine timer that is set now may fire, in ms: the rest of a long advance, and otherwise 0. */
  slack(): number {
    return Math.max(0, Math.ceil(this.#restUntil - this.#now));
  }

  /**
   * Calls `callback` once, after `ms`.
   *
   * @throws {RangeError} If `ms` is negative or not a number.
   */
  after(ms: number, callback: () => void, { routine = false }: TimerOptions = {}): Timer {
    if (!(ms >= 0)) throw new RangeError(`Timer delay must be at least 0 ms: current value is ${ms}`);
    const timer: VirtualTimer = { at: this.#now + ms, callback, routine, order: this.#order++, index: -1 };
    if (routine && this.#now > this.#changedAt && timer.at < this.#restUntil) this.#resting.add(timer);
    else this.#timers.add(timer);
    if (timer === this.#timers.first) this.#handlers?.interrupt();
    return {
      cancel: () => {
        if (timer === this.#timers.first) this.#handlers?.interrupt();
        this.#resting.delete(timer);
        this.#timers.remove(timer);
      },
    };
  }

  /**
   * Advances the clock by `ms` milliseconds. Timers that become due fire at their own time. In an advance of more than ten
   * minutes, routine timers fire only once after and once before each other timer, and at the end.
   *
   * @param ms Milliseconds to advance.
   */
  async advance(ms: number): Promise<void> {
    const end = this.#now + ms;
    if (ms > LONGEST_EXACT) {
      this.#restUntil = end;
      // The next timer may be days away, so no chain of microtasks may be left behind.
      this.#turns++;
    }
    this.#wakeRoutines();
    do {
      await this.#settle();
      if (this.#turns > 0) await this.#waitForRealWork(end);
    } while (this.step(end));
    this.#now = Math.max(this.#now, end);
  }

  /** Resolves when the next timer may fire. */
  async #waitForRealWork(end: number): Promise<void> {
    for (;;) {
      const turns = this.#turns;
      await realTurn();
      if (this.#settle !== microtasks) await this.#settle();
      if (this.#outside.isRunning) await this.#outside.wait();
      else if (turns !== this.#turns) continue;
      else if (!this.#handlers?.isRunning) return;
      else {
        const next = this.#timers.first?.at ?? Infinity;
        if (next <= this.#now) return;
        const isOver = await this.#handlers.wait(next <= end ? next - this.#now : LAST_WAIT);
        if (isOver && !this.#outside.isRunning) return;
      }
    }
  }

  /** Lets each routine timer fire again, at once if it is overdue. */
  #wakeRoutines(): void {
    this.#changedAt = this.#now;
    for (const timer of this.#resting) this.#timers.add(timer);
    this.#resting.clear();
  }

  /**
   * Advances the clock to the next timer, and fires it.
   *
   * @param end The latest time to advance to, as {@link now} returns it.
   * @returns `false` if no timer is due until then.
   */
  step(end: number = Number.POSITIVE_INFINITY): boolean {
    const { at = Infinity, routine = false } = this.#timers.first ?? {};
    if (this.#resting.size > 0 && (!routine || at > end)) {
      this.#now = Math.max(this.#now, Math.min(at, end, this.#restUntil));
      this.#wakeRoutines();
    }
    const next = this.#timers.first;
    if (next === undefined || next.at > end) return false;
    this.#timers.remove(next);
    this.#now = Math.max(this.#now, next.at);
    if (!next.routine) this.#changedAt = this.#now;
    next.callback();
    return true;
  }
}

async function microtasks(): Promise<void> {
  for (let i = 0; i < 64; i++) await undefined;
}
