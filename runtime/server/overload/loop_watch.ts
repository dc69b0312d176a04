/**
 * Measures how long the event loop is blocked, and by which method. The measure is a timer that fires late, because not
 * every runtime reports the load of its loop, and CPU time misses handlers that wait for a disk.
 *
 * @module
 */

import type { Clock, Timer } from "../../system/clock.ts";
import { LOOK } from "./tuning.ts";

/** What a method did to the event loop between two looks. All times are in ms. */
export interface MethodSample {
  /** How long the method may have blocked the loop. */
  readonly blocked: number;
  /** The part of that time which passed between the ends of its handlers. */
  readonly certain: number;
  /** How long the loop was not blocked. */
  readonly idle: number;
}

/** Returns what a method did to the event loop since the last look. */
export type LoopSample<Method> = (method: Method) => MethodSample;

/** The times that passed before the handlers of one method ended, in ms. */
interface Gaps {
  sum: number;
  longest: number;
}

/** Watches the event loop while that is wanted. All times are in ms, on the steady clock. */
export class LoopWatch<Method> {
  readonly #clock: Clock;
  readonly #look: (sample: LoopSample<Method>) => boolean;
  readonly #gaps = new Map<Method, Gaps>();
  #timer: Timer | undefined;
  /** When the timer is due, or when the watch has ended. */
  #due: number;
  /** Until when the time is accounted for. */
  #accounted = 0;
  #excused = 0;
  /** How late the last look was. The calls that arrived meanwhile are read only after it. */
  #lastDelay = 0;

  /** @param look Gets each sample, and returns whether the watch goes on. */
  constructor(clock: Clock, look: (sample: LoopSample<Method>) => boolean) {
    this.#clock = clock;
    this.#look = look;
    this.#due = clock.now();
  }

  /** Returns how long the loop has been blocked, now or just before. Begins to watch, if necessary. */
  delay(now: number): number {
    if (this.#timer === undefined) {
      const idle = now - this.#due;
      this.#look(() => ({ blocked: 0, certain: 0, idle }));
      if (idle > LOOK) this.#lastDelay = 0;
      this.#set(now);
    }
    return Math.max(now - this.#due, this.#lastDelay);
  }

  /** Takes the sample now if the loop was blocked. Its timer may fire only after the next calls have started. */
  catchUp(now: number): void {
    if (this.#timer === undefined || now - this.#due < LOOK) return;
    this.#timer.cancel();
    this.#fire();
  }

  /** Reports time for which no method is to be blamed. */
  excuse(from: number, to: number): void {
    this.#excused += Math.max(0, to - Math.max(from, this.#due));
    this.#accounted = to;
  }

  /** Reports the end of a handler, which has probably had the thread since the last report. */
  ended(method: Method, now: number): void {
    const gap = now - Math.max(this.#due, this.#accounted);
    this.#accounted = now;
    if (gap <= 0 || this.#timer === undefined) return;
    const gaps = this.#gaps.get(method) ?? { sum: 0, longest: 0 };
    gaps.sum += gap;
    gaps.longest = Math.max(gaps.longest, gap);
    this.#gaps.set(method, gaps);
  }

  /** Ends the watch. */
  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #set(now: number): void {
    this.#due = now + LOOK;
    this.#timer = this.#clock.after(LOOK, () => this.#fire());
  }

  #fire(): void {
    const now = this.#clock.now();
    this.#lastDelay = now - this.#due;
    let unexplained = this.#lastDelay - this.#excused;
    for (const gaps of this.#gaps.values()) unexplained -= certainPart(gaps);
    const goesOn = this.#look((method) => {
      const certain = certainPart(this.#gaps.get(method));
      return { blocked: unexplained + certain, certain, idle: LOOK };
    });
    this.#gaps.clear();
    this.#excused = 0;
    this.#timer = undefined;
    this.#due = now;
    if (goesOn) this.#set(now);
  }
}

/** A single long gap proves nothing: any code may have run before the handler ended. */
function certainPart(gaps: Gaps | undefined): number {
  return gaps === undefined ? 0 : gaps.sum - gaps.longest;
}
