/**
 * Spreads out the starts of a method's calls if their handlers do heavy work on the thread after I/O.
 *
 * Starting such a handler takes no time, so a node could start thousands at once. Their work would then block the event
 * loop until all their deadlines have passed. If long ticks of the event loop show that the calls cannot all finish in
 * time, they are paced: they start only as fast as the thread does their work. `thread_cost.ts` describes what counts
 * as evidence for that.
 *
 * @module
 */

import type { MethodSample } from "./loop_watch.ts";
import { ThreadCost } from "./thread_cost.ts";
import {
  ASSUMED_TIMEOUT,
  BATCH_GROWTH_FACTOR,
  MAX_WORK_AHEAD_TIME,
  MIN_BATCH_SIZE,
  RECENT_CALL_TIMEOUT_FRACTION,
  UNPROVEN_TIME_BEFORE_PAUSE,
  WORK_AHEAD_TIMEOUT_FRACTION,
} from "./tuning.ts";
import type { WaitingCalls } from "./waiting_calls.ts";

/** A method, as the queue sees it. */
export interface QueuedMethod {
  /** Number of the method's calls whose handler has started and not ended. */
  readonly inflight: number;
  /** Whether the method changes nothing, so that the order of its calls does not matter. @default {false} */
  readonly readOnly?: boolean | undefined;
}

/** Decides when the calls of one method may start. All times are in ms, on the monotonic clock. */
export class Pacer {
  readonly #method: QueuedMethod;
  readonly #cost = new ThreadCost();
  #timeout = ASSUMED_TIMEOUT;
  #batchLimit = MIN_BATCH_SIZE;
  /**
   * The number of calls that have started in the current period and in the previous period, and the age of the current
   * period.
   */
  readonly #startCounts = { now: 0, before: 0, age: 0 };
  /**
   * When the thread is expected to finish the work of the calls that have started; `undefined` while calls are not
   * paced.
   */
  #workDoneAt: number | undefined;
  // The following fields cover the time since the last sample of the event loop.
  #peakRunning = 0;
  #startedCalls = 0;
  #endedCalls = 0;
  #longestTimeout = 0;

  constructor(method: QueuedMethod) {
    this.#method = method;
  }

  /**
   * Whether another call may start as soon as it is read. A sudden burst must go through the time slices instead,
   * because calls that start together do their work together, in microtasks that nothing can interrupt.
   */
  get isWithinBatch(): boolean {
    return this.#method.inflight < this.#batchLimit && this.#isWithinGrowthLimit;
  }

  /**
   * Number of running calls, without the calls that started long ago, such as idle streams. Those do no work that
   * pacing could avoid.
   */
  get #recentRunningCalls(): number {
    return Math.min(this.#method.inflight, this.#startCounts.now + this.#startCounts.before);
  }

  /**
   * Whether another call stays within the limit that applies after a long tick of the event loop. The next tick will
   * show whether this method was the cause. If all waiting calls started, that tick could last many timeouts.
   */
  get #isWithinGrowthLimit(): boolean {
    const { lastLongTick, started } = this.#cost;
    if (lastLongTick === undefined) return true;
    const limit = Math.max(MIN_BATCH_SIZE, BATCH_GROWTH_FACTOR * lastLongTick.calls);
    return Math.min(this.#recentRunningCalls, started + this.#startedCalls) < limit;
  }

  /** Whether a waiting call may start. */
  admits(now: number): boolean {
    if (this.#workDoneAt === undefined) return this.#isWithinGrowthLimit;
    // Pause a method that is not proven to cause the long ticks. If the ticks stay long during the pause, other work
    // causes them, and pacing ends.
    if (this.#cost.unprovenTime >= UNPROVEN_TIME_BEFORE_PAUSE) return false;
    return this.#workDoneAt - now <
      Math.min(MAX_WORK_AHEAD_TIME, this.#timeout * WORK_AHEAD_TIMEOUT_FRACTION);
  }

  /** Reports that a call has arrived. A timeout of 0 means that the call has none. */
  arrived(timeout: number): void {
    this.#longestTimeout = Math.max(this.#longestTimeout, timeout || ASSUMED_TIMEOUT);
  }

  /** Reports that a handler has started. */
  started(now: number): void {
    this.#startedCalls++;
    this.#startCounts.now++;
    this.#peakRunning = Math.max(this.#peakRunning, this.#recentRunningCalls);
    if (this.#workDoneAt !== undefined) {
      this.#workDoneAt = Math.max(now, this.#workDoneAt) + this.#cost.perCall;
    }
  }

  /** Reports that a handler has ended. */
  ended(): void {
    this.#endedCalls++;
  }

  /**
   * Begins to pace if the calls cannot all end in time. Returns whether they are paced.
   *
   * @param waiting Number of the method's calls that wait.
   */
  review(now: number, waiting: number): boolean {
    const timeNeeded = this.#cost.timeFor(waiting + this.#recentRunningCalls);
    if (timeNeeded > Math.max(this.#timeout, this.#longestTimeout)) this.#workDoneAt ??= now;
    return this.#workDoneAt !== undefined;
  }

  /** Updates the cost estimate and the limits with a sample of the event loop. */
  observe(
    loop: MethodSample,
    waiting: Pick<WaitingCalls, "size" | "isOverloaded">,
  ): void {
    if (this.#longestTimeout > 0) this.#timeout = this.#longestTimeout;
    this.#cost.observe({
      ...loop,
      running: this.#peakRunning,
      started: this.#startedCalls,
      ended: this.#endedCalls,
      timeout: this.#timeout,
      isOverloaded: waiting.size > 0 && waiting.isOverloaded,
    });
    if (!this.#cost.isKnown || waiting.size === 0) this.#workDoneAt = undefined;
    const startCounts = this.#startCounts;
    startCounts.age += Math.max(0, loop.blocked) + loop.idle;
    if (startCounts.age >= RECENT_CALL_TIMEOUT_FRACTION * this.#timeout) {
      Object.assign(startCounts, { now: 0, before: startCounts.now, age: 0 });
    }
    this.#batchLimit = Math.max(MIN_BATCH_SIZE, 2 * Math.max(this.#peakRunning, this.#method.inflight));
    this.#peakRunning = this.#recentRunningCalls;
    this.#startedCalls = this.#endedCalls = this.#longestTimeout = 0;
  }
}
