/**
 * Measures how long the event loop is blocked, and by which method. It measures how late a timer fires, because not
 * every runtime reports the load of its event loop, and CPU time misses handlers that block on a disk.
 *
 * @module
 */

import type { Clock, Timer } from "../../base/system/clock.ts";
import { LOOP_SAMPLE_INTERVAL } from "./tuning.ts";

/** How one method affected the event loop between two samples. All times are in ms. */
export interface MethodSample {
  /** How long the method may have blocked the loop. */
  readonly blocked: number;
  /**
   * The part of `blocked` that is certainly due to the method, because it passed between the ends of the method's
   * handlers.
   */
  readonly certain: number;
  /** How long the loop was not blocked. */
  readonly idle: number;
}

/** Returns how a method affected the event loop since the previous sample. */
export type LoopSample<Method> = (method: Method) => MethodSample;

/** The gaps of one method, in ms. A gap is the blocked time that passed just before one of the method's handlers ended. */
interface HandlerGaps {
  sum: number;
  longest: number;
}

/**
 * Samples the delay of the event loop, for as long as its callback asks for more samples. All times are in ms, on the
 * monotonic clock.
 */
export class LoopWatch<Method> {
  readonly #clock: Clock;
  readonly #onSample: (sample: LoopSample<Method>) => boolean;
  readonly #gapsByMethod = new Map<Method, HandlerGaps>();
  #timer: Timer | undefined;
  /** When the timer is due, or, if no timer is set, when sampling stopped. */
  #dueAt: number;
  /** The time up to which blocked time has been attributed to a method or excused. */
  #accountedUntil = 0;
  #excusedTime = 0;
  /**
   * How late the last sample was. It still counts after the sample, because the calls that arrived during the delay are
   * read only then.
   */
  #lastDelay = 0;

  /** @param onSample Receives each sample, and returns whether sampling should continue. */
  constructor(clock: Clock, onSample: (sample: LoopSample<Method>) => boolean) {
    this.#clock = clock;
    this.#onSample = onSample;
    this.#dueAt = clock.now();
  }

  /** Returns how long the event loop has been blocked, now or just before. Starts sampling if it is not running. */
  delay(now: number): number {
    if (this.#timer === undefined) {
      const idleTime = now - this.#dueAt;
      this.#onSample(() => ({ blocked: 0, certain: 0, idle: idleTime }));
      if (idleTime > LOOP_SAMPLE_INTERVAL) this.#lastDelay = 0;
      this.#scheduleSample(now);
    }
    return Math.max(now - this.#dueAt, this.#lastDelay);
  }

  /**
   * Takes the sample at once if the event loop was blocked, because the timer may not fire until the next calls have
   * started.
   */
  catchUp(now: number): void {
    if (this.#timer === undefined || now - this.#dueAt < LOOP_SAMPLE_INTERVAL) return;
    this.#timer.cancel();
    this.#takeSample();
  }

  /** Reports a period that must not be attributed to any method. */
  excludePeriod(from: number, to: number): void {
    this.#excusedTime += Math.max(0, to - Math.max(from, this.#dueAt));
    this.#accountedUntil = to;
  }

  /**
   * Reports the end of a handler. The time since the last report is attributed to its method, because the handler has
   * probably held the thread.
   */
  ended(method: Method, now: number): void {
    const gap = now - Math.max(this.#dueAt, this.#accountedUntil);
    this.#accountedUntil = now;
    if (gap <= 0 || this.#timer === undefined) return;
    const gaps = this.#gapsByMethod.get(method) ?? { sum: 0, longest: 0 };
    gaps.sum += gap;
    gaps.longest = Math.max(gaps.longest, gap);
    this.#gapsByMethod.set(method, gaps);
  }

  /** Stops sampling. */
  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #scheduleSample(now: number): void {
    this.#dueAt = now + LOOP_SAMPLE_INTERVAL;
    this.#timer = this.#clock.after(LOOP_SAMPLE_INTERVAL, () => this.#takeSample());
  }

  #takeSample(): void {
    const now = this.#clock.now();
    this.#lastDelay = now - this.#dueAt;
    let unexplainedDelay = this.#lastDelay - this.#excusedTime;
    for (const gaps of this.#gapsByMethod.values()) unexplainedDelay -= certainBlockedTime(gaps);
    const shouldContinue = this.#onSample((method) => {
      const certainTime = certainBlockedTime(this.#gapsByMethod.get(method));
      return { blocked: unexplainedDelay + certainTime, certain: certainTime, idle: LOOP_SAMPLE_INTERVAL };
    });
    this.#gapsByMethod.clear();
    this.#excusedTime = 0;
    this.#timer = undefined;
    this.#dueAt = now;
    if (shouldContinue) this.#scheduleSample(now);
  }
}

/**
 * Returns the blocked time that is certainly due to a method: all its gaps except the longest. A single long gap proves
 * nothing, because any code may have run before the handler ended.
 */
function certainBlockedTime(gaps: HandlerGaps | undefined): number {
  return gaps === undefined ? 0 : gaps.sum - gaps.longest;
}
