/**
 * Measures how long a call of a method holds the thread after its handler's first I/O.
 *
 * No runtime reports that time, and any other code may have caused a long tick of the event loop. So only this evidence
 * counts:
 *
 * - Time that passes between the ends of a method's handlers is attributed to that method.
 * - A long tick without recent calls of the method is other work. Its length is subtracted from the long ticks that
 *   directly follow it.
 * - A call costs at most the length of a tick divided by the calls that ran in it. A single tick may be a stall of the
 *   machine, so the lower of two such upper bounds is used. For calls that only wait, that bound never suggests more
 *   work than there is time.
 * - Calls that stay open, as idle streams do, have no known cost.
 *
 * @module
 */

import type { MethodSample } from "./loop_watch.ts";
import {
  CERTAIN_CAUSE_FRACTION,
  COST_HALF_LIFE,
  COST_RESET_TIMEOUT_FRACTION,
  LONG_TICK_RETENTION,
  LONG_TICK_THRESHOLD,
  MIN_ENDED_CALLS_RATIO,
} from "./tuning.ts";

/** What a method did between two samples of the event loop. All times are in ms. */
export interface CostSample extends MethodSample {
  /** The highest number of recently started calls that ran at the same time. */
  readonly running: number;
  /** Number of calls that started. */
  readonly started: number;
  /** Number of calls that ended. */
  readonly ended: number;
  /** The timeout of the method's calls. */
  readonly timeout: number;
  /** Whether the method's calls miss their deadlines. */
  readonly isOverloaded: boolean;
}

/** A long tick of the event loop that a method may have caused. */
export interface LongLoopTick {
  /** The length of the tick without other work, in ms. */
  readonly blocked: number;
  /** Number of calls that may have done their work in the tick. */
  readonly calls: number;
}

/** Estimates how long the calls of one method hold the thread. All times are in ms. */
export class ThreadCost {
  /** The last long tick of the event loop; `undefined` if there was none, or the estimate has been reset. */
  lastLongTick: LongLoopTick | undefined = undefined;
  /** Number of calls that have started since the last long tick. */
  started = 0;
  /** How long the ticks of the event loop have been continuously long, without proof that this method is the cause. */
  unprovenTime = 0;
  #endedSinceLongTick = 0;
  #isCertain = false;
  /** The upper bound for the thread time of one call, from the last two long ticks. */
  #maxCostPerCall = 0;
  #otherWorkTime = 0;
  /** Decaying sums of the recent time in which the event loop was blocked, and of the calls that share that time. */
  #recentBlockedTime = 0;
  #recentCalls = 0;
  /** A decaying sum of the calls that have ended recently. */
  #recentEndedCalls = 0;
  /** The idle time that remains until the estimate is reset. */
  #idleTimeUntilReset = 0;
  /** How long calls have run without a long tick. */
  #timeWithoutLongTick = 0;

  /** The thread time of one call, as an average over the recent ticks. */
  get perCall(): number {
    return this.#recentBlockedTime / Math.max(1, this.#recentCalls);
  }

  /** Whether there is an estimate: a long tick was seen, and enough calls have ended to explain it. */
  get isKnown(): boolean {
    return this.lastLongTick !== undefined &&
      this.#recentEndedCalls >= MIN_ENDED_CALLS_RATIO * this.#recentCalls;
  }

  /**
   * Estimates how long it takes to respond to a number of calls. The estimate includes the last long tick, during which
   * the calls may have waited in their sockets.
   */
  timeFor(calls: number): number {
    if (!this.isKnown) return 0;
    const lastLongTick = this.lastLongTick!;
    return Math.min(lastLongTick.blocked, lastLongTick.calls * this.#maxCostPerCall) +
      calls * this.#maxCostPerCall;
  }

  /** Updates the estimate with a sample. */
  observe(sample: CostSample): void {
    const { idle, running, started, ended, certain } = sample;
    const isCertain = certain > 0 && certain >= CERTAIN_CAUSE_FRACTION * sample.blocked;
    const totalBlocked = Math.max(0, sample.blocked);
    this.#otherWorkTime = isCertain
      ? 0
      : running === 0
      ? totalBlocked
      : Math.min(this.#otherWorkTime, totalBlocked);
    const blockedTime = totalBlocked - this.#otherWorkTime;
    const isLong = blockedTime >= LONG_TICK_THRESHOLD;
    this.#isCertain ||= isLong && isCertain;
    this.started += started;
    this.#endedSinceLongTick += ended;
    this.#timeWithoutLongTick = isLong || running === 0 ? 0 : this.#timeWithoutLongTick + idle;
    this.unprovenTime = isLong && !this.#isCertain ? this.unprovenTime + blockedTime + idle : 0;

    const workTime = isLong ? blockedTime : 0;
    const decay = 2 ** (-(workTime + idle) / COST_HALF_LIFE);
    this.#recentBlockedTime = this.#recentBlockedTime * decay + workTime;
    this.#recentEndedCalls = this.#recentEndedCalls * decay + ended;
    // Without proof that the method is the cause, count started calls too. Most calls may only be waiting, and dividing
    // by the few that ended would make each call look costly.
    this.#recentCalls = this.#recentCalls * decay + (this.#isCertain ? ended : Math.max(started, ended));

    if (isLong) return this.#recordLongTick(blockedTime, isCertain ? ended : undefined, running);
    const isCausedByOtherWork = running === 0 && totalBlocked >= LONG_TICK_THRESHOLD;
    const isCheap = this.#timeWithoutLongTick >= COST_RESET_TIMEOUT_FRACTION * sample.timeout &&
      !sample.isOverloaded;
    if (idle >= this.#idleTimeUntilReset || isCausedByOtherWork || isCheap) return this.#resetEstimate();
    // Lower the average, because the thread has idle time, so the average may be too high.
    this.#recentBlockedTime *= 2 ** (-idle / this.#idleTimeUntilReset);
    this.#idleTimeUntilReset -= idle;
  }

  /** @param provenCalls Number of calls that certainly did the work of the tick, if that is known. */
  #recordLongTick(blocked: number, provenCalls: number | undefined, running: number): void {
    const previousTick = this.lastLongTick;
    // Count at most the running calls among those that ended. If more calls have ended than were running, the others
    // did their work in an earlier tick.
    const callCount = provenCalls ?? Math.max(this.started, Math.min(this.#endedSinceLongTick, running), 1);
    const previousBound = previousTick === undefined ? 0 : previousTick.blocked / previousTick.calls;
    this.#maxCostPerCall = provenCalls === undefined
      ? Math.min(blocked / callCount, previousBound)
      : blocked / callCount;
    this.lastLongTick = { blocked, calls: callCount };
    this.started = this.#endedSinceLongTick = 0;
    this.#idleTimeUntilReset = Math.min(
      LONG_TICK_RETENTION.most,
      this.#idleTimeUntilReset + LONG_TICK_RETENTION.share * blocked,
    );
  }

  #resetEstimate(): void {
    this.lastLongTick = undefined;
    this.#isCertain = false;
    this.started =
      this.#endedSinceLongTick =
      this.#recentBlockedTime =
      this.#recentCalls =
      this.#recentEndedCalls =
      this.#idleTimeUntilReset =
        0;
  }
}
