/**
 * Spaces the starts of a method's calls, if their handlers hold the thread after I/O.
 *
 * Starting such a handler takes no time, so a node could start thousands at once. Their work would then block the event
 * loop until all their deadlines have passed. If the turns of the loop show that the calls cannot all end in time, they
 * start only as fast as the thread does their work. `thread_cost.ts` says what counts as evidence for that.
 *
 * @module
 */

import type { MethodSample } from "./loop_watch.ts";
import { ThreadCost } from "./thread_cost.ts";
import {
  ASSUMED_TIMEOUT,
  FIRST_BATCH,
  GROWTH,
  PAUSE_AFTER,
  RECENT,
  SHARE_OF_TIMEOUT,
  WORK_AHEAD,
} from "./tuning.ts";
import type { WaitingCalls } from "./waiting_calls.ts";

/** A method, as the queue sees it. */
export interface QueuedMethod {
  /** Number of its calls whose handler has started and not ended. */
  readonly inflight: number;
  /** Whether it changes nothing, so that the order of its calls does not matter. @default {false} */
  readonly readOnly?: boolean | undefined;
}

/** Decides when the calls of one method may start. All times are in ms, on the steady clock. */
export class Pacer {
  readonly #method: QueuedMethod;
  readonly #cost = new ThreadCost();
  #timeout = ASSUMED_TIMEOUT;
  #batch = FIRST_BATCH;
  /** The calls that have started in this period and in the one before it, and the age of this period. */
  readonly #starts = { now: 0, before: 0, age: 0 };
  /** When the thread will have done the work of the calls that have started; `undefined`: calls are not paced. */
  #doneAt: number | undefined;
  // The following fields are for the time since the last sample.
  #running = 0;
  #started = 0;
  #ended = 0;
  #longestTimeout = 0;

  constructor(method: QueuedMethod) {
    this.#method = method;
  }

  /**
   * Whether another call may start as soon as it is read. Calls that start together do their work together, in microtasks
   * that nothing can interrupt. So a sudden burst goes through the slices.
   */
  get isWithinBatch(): boolean {
    return this.#method.inflight < this.#batch && this.#isWithinGrowth;
  }

  /** The running calls without those that began long ago, such as idle streams. These do no work that waiting could avoid. */
  get #recent(): number {
    return Math.min(this.#method.inflight, this.#starts.now + this.#starts.before);
  }

  /** The next turn will show whether the method has caused the last one. With all waiting calls, it could take many timeouts. */
  get #isWithinGrowth(): boolean {
    const { lastTurn, started } = this.#cost;
    if (lastTurn === undefined) return true;
    const limit = Math.max(FIRST_BATCH, GROWTH * lastTurn.calls);
    return Math.min(this.#recent, started + this.#started) < limit;
  }

  /** Whether a waiting call may start. */
  admits(now: number): boolean {
    if (this.#doneAt === undefined) return this.#isWithinGrowth;
    // If the turns stay long during this pause, they are other work, and the pacing ends.
    if (this.#cost.unproven >= PAUSE_AFTER) return false;
    return this.#doneAt - now < Math.min(WORK_AHEAD, this.#timeout * SHARE_OF_TIMEOUT);
  }

  /** Reports that a call has arrived. A timeout of 0 is none. */
  arrived(timeout: number): void {
    this.#longestTimeout = Math.max(this.#longestTimeout, timeout || ASSUMED_TIMEOUT);
  }

  /** Reports that a handler has started. */
  started(now: number): void {
    this.#started++;
    this.#starts.now++;
    this.#running = Math.max(this.#running, this.#recent);
    if (this.#doneAt !== undefined) this.#doneAt = Math.max(now, this.#doneAt) + this.#cost.perCall;
  }

  /** Reports that a handler has ended. */
  ended(): void {
    this.#ended++;
  }

  /**
   * Begins to pace if the calls cannot all end in time. Returns whether they are paced.
   *
   * @param waiting Number of the method's calls that wait.
   */
  review(now: number, waiting: number): boolean {
    const time = this.#cost.timeFor(waiting + this.#recent);
    if (time > Math.max(this.#timeout, this.#longestTimeout)) this.#doneAt ??= now;
    return this.#doneAt !== undefined;
  }

  /** Adapts to the event loop. */
  observe(
    loop: MethodSample,
    waiting: Pick<WaitingCalls, "size" | "isOverloaded">,
  ): void {
    if (this.#longestTimeout > 0) this.#timeout = this.#longestTimeout;
    this.#cost.observe({
      ...loop,
      running: this.#running,
      started: this.#started,
      ended: this.#ended,
      timeout: this.#timeout,
      isOverloaded: waiting.size > 0 && waiting.isOverloaded,
    });
    if (!this.#cost.isKnown || waiting.size === 0) this.#doneAt = undefined;
    const starts = this.#starts;
    starts.age += Math.max(0, loop.blocked) + loop.idle;
    if (starts.age >= RECENT * this.#timeout) Object.assign(starts, { now: 0, before: starts.now, age: 0 });
    this.#batch = Math.max(FIRST_BATCH, 2 * Math.max(this.#running, this.#method.inflight));
    this.#running = this.#recent;
    this.#started = this.#ended = this.#longestTimeout = 0;
  }
}
