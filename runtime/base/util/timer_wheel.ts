/**
 * One timer for many deadlines: a hashed timer wheel. Setting and cancelling a deadline take constant time.
 * Source: Varghese and Lauck, {@link https://doi.org/10.1145/37499.37504 | Hashed and Hierarchical Timing Wheels} (1987),
 * scheme 6.
 *
 * @module
 */

import type { Clock, Timer } from "../system/clock.ts";

const IDLE = -1;
const DUE = -2;

/**
 * A timer of a {@link TimerWheel}. Objects with a deadline extend this class, so that setting one allocates nothing.
 */
export abstract class WheelTimer {
  /** Deadline in ms on the steady clock. Only the wheel writes it. */
  at = 0;
  /** Slot in the wheel. Only the wheel uses it. */
  slot: number = IDLE;
  /** Previous timer in the slot. Only the wheel uses it. */
  before: WheelTimer | undefined = undefined;
  /** Next timer in the slot. Only the wheel uses it. */
  after: WheelTimer | undefined = undefined;

  /** Called once, at or after `at`, unless the timer is cancelled. It must not throw. */
  abstract fire(): void;
}

/** Options of {@link TimerWheel}. */
export interface TimerWheelOptions {
  /** Width of a slot in ms. It sets how timers are grouped, not how exact they are. @default {8} */
  readonly tick?: number;
  /** Number of slots, a power of two. @default {512} */
  readonly slots?: number;
}

/**
 * Manages many deadlines with one timer of a clock. That timer is set for the next deadline, so an idle wheel never
 * wakes up. Cancelling a deadline only changes pointers.
 *
 * @example
 * ```ts
 * class Deadline extends WheelTimer {
 *   fire() { console.log("too late"); }
 * }
 * const wheel = new TimerWheel(clock);
 * const deadline = new Deadline();
 * wheel.set(deadline, clock.now() + 5_000);
 * wheel.cancel(deadline);
 * ```
 */
export class TimerWheel {
  readonly #clock: Clock;
  readonly #tick: number;
  readonly #mask: number;
  /** Empty until a timer is set. On the edge, each request has wheels, and most of them are never used. */
  #slots: (WheelTimer | undefined)[] = [];
  /** Lower bound of the deadlines in each slot. It may be too low after a cancel. */
  #earliest: Float64Array = new Float64Array(0);
  readonly #origin: number;
  readonly #turn = () => this.#fire();
  /** First slot that was not processed yet, counted from the origin. */
  #cursor = 0;
  #size = 0;
  #timer: Timer | undefined;
  /** Time for which the timer is set. */
  #wake = Infinity;

  /** @throws {RangeError} If `tick` is not above 0, or `slots` is not a power of two. */
  constructor(clock: Clock, options: TimerWheelOptions = {}) {
    const { tick = 8, slots = 512 } = options;
    if (!(tick > 0)) throw new RangeError(`Timer wheel's tick must be above 0 ms: current value is ${tick}`);
    if (!Number.isInteger(slots) || slots < 2 || (slots & (slots - 1)) !== 0) {
      throw new RangeError(`Timer wheel's slots must be a power of two: current value is ${slots}`);
    }
    this.#clock = clock;
    this.#tick = tick;
    this.#mask = slots - 1;
    this.#origin = clock.now();
  }

  /** Number of timers that are set. */
  get size(): number {
    return this.#size;
  }

  /**
   * Sets a timer, or changes its deadline.
   *
   * @param timer The timer to fire.
   * @param at Deadline in ms on the steady clock. If it has passed, the timer fires as soon as possible.
   */
  set(timer: WheelTimer, at: number): void {
    if (this.#slots.length === 0) {
      this.#slots = new Array(this.#mask + 1).fill(undefined);
      this.#earliest = new Float64Array(this.#mask + 1).fill(Infinity);
    }
    if (timer.slot !== IDLE) this.cancel(timer);
    timer.at = at;
    // A timer that is already due goes into the slot that is processed next.
    const slot = Math.max(Math.floor((at - this.#origin) / this.#tick), this.#cursor) & this.#mask;
    const head = this.#slots[slot];
    timer.slot = slot;
    timer.before = undefined;
    timer.after = head;
    if (head !== undefined) head.before = timer;
    this.#slots[slot] = timer;
    if (at < this.#earliest[slot]!) this.#earliest[slot] = at;
    this.#size++;
    if (at < this.#wake) this.#arm(at);
  }

  /** Cancels a timer; does nothing if it is not set. */
  cancel(timer: WheelTimer): void {
    if (timer.slot === IDLE) return;
    if (timer.slot !== DUE) this.#unlink(timer);
    timer.slot = IDLE;
    // The needless wake-up would end the rest of routine timers, whose work sets the next deadline.
    if (this.#size === 0 && (this.#restsWhenEmpty || this.#clock.slack?.())) this.#restIfEmpty();
  }

  /** Whether a mesh has closed before the last of its calls had ended. */
  #restsWhenEmpty = false;

  readonly #restIfEmpty = (): void => {
    this.#restsWhenEmpty = this.#size > 0;
    if (this.#restsWhenEmpty) return;
    this.#timer?.cancel();
    this.#wake = Infinity;
    this.#clock.leftovers?.delete(this.#restIfEmpty);
  };

  #unlink(timer: WheelTimer): void {
    const { before, after } = timer;
    if (before !== undefined) before.after = after;
    else {
      this.#slots[timer.slot] = after;
      if (after === undefined) this.#earliest[timer.slot] = Infinity;
    }
    if (after !== undefined) after.before = before;
    timer.before = timer.after = undefined;
    this.#size--;
  }

  #arm(at: number): void {
    this.#timer?.cancel();
    this.#wake = at;
    this.#clock.leftovers?.add(this.#restIfEmpty);
    // System timers may count whole milliseconds. Rounded down, the wheel would wake up too early, and then again.
    this.#timer = this.#clock.after(
      Math.min(Math.max(0, Math.ceil(at - this.#clock.now())), 2 ** 31 - 1),
      this.#turn,
    );
  }

  #fire(): void {
    const now = this.#clock.now();
    const due: WheelTimer[] = [];
    const last = Math.floor((now - this.#origin) / this.#tick);
    for (let tick = Math.max(this.#cursor, last - this.#mask); tick <= last; tick++) {
      const slot = tick & this.#mask;
      if (this.#earliest[slot]! > now) continue;
      let timer = this.#slots[slot];
      while (timer !== undefined) {
        const { after } = timer as WheelTimer;
        if (timer.at <= now) {
          this.#unlink(timer);
          timer.slot = DUE;
          due.push(timer);
        }
        timer = after;
      }
    }
    this.#cursor = Math.max(this.#cursor, last);
    due.sort((a, b) => a.at - b.at);
    this.#clock.leftovers?.delete(this.#restIfEmpty);
    this.#timer = undefined;
    this.#wake = Infinity;
    for (const timer of due) {
      // An earlier timer may have cancelled this one, or set it again.
      if (timer.slot !== DUE) continue;
      timer.slot = IDLE;
      timer.fire();
    }
    const next = this.#next();
    if (next < this.#wake) this.#arm(next);
  }

  /** Returns when the wheel must wake up again: at the next deadline of this rotation, or else before all later deadlines. */
  #next(): number {
    if (this.#size === 0) return Infinity;
    const turn = this.#origin + (this.#cursor + this.#mask) * this.#tick;
    for (let tick = this.#cursor; tick < this.#cursor + this.#mask; tick++) {
      const slot = tick & this.#mask;
      const end = this.#origin + (tick + 1) * this.#tick;
      if (this.#earliest[slot]! >= end) continue;
      let next = Infinity;
      for (let timer = this.#slots[slot]; timer !== undefined; timer = timer.after) {
        if (timer.at < next) next = timer.at;
      }
      this.#earliest[slot] = next;
      if (next < end) return next;
    }
    return Math.max(turn, this.#earliest.reduce((first, at) => Math.min(first, at)));
  }
}

/** Returns timers that share one timer of the clock. Most are cancelled at once, and the runtime's timers cost more. */
export function sharedTimers(clock: Clock): Pick<Clock, "after"> {
  const wheel = new TimerWheel(clock);
  return {
    after(ms: number, callback: () => void): Timer {
      const timer = new CallbackTimer(callback);
      wheel.set(timer, clock.now() + ms);
      return { cancel: () => wheel.cancel(timer) };
    },
  };
}

/** Returns a clock whose plain timers are {@link sharedTimers}. Each still calls back in the async context that has set it. */
export function withSharedTimers(clock: Clock): Clock {
  if (clock.virtual) return clock;
  const shared = sharedTimers(clock);
  return {
    now: () => clock.now(),
    wall: () => clock.wall(),
    after(ms, callback, options): Timer {
      if (options !== undefined) return clock.after(ms, callback, options);
      // A promise keeps the context for less than a snapshot costs.
      const { promise, resolve } = Promise.withResolvers<void>();
      let isCancelled = false;
      void promise.then(() => isCancelled || callback());
      const timer = shared.after(ms, resolve);
      return {
        cancel(): void {
          isCancelled = true;
          timer.cancel();
        },
      };
    },
  };
}

class CallbackTimer extends WheelTimer {
  readonly fire: () => void;

  constructor(callback: () => void) {
    super();
    this.fire = callback;
  }
}
