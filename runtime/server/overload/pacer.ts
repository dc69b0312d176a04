/**
 * Spaces the starts of a method's calls, if their handlers hold the thread after I/O.
 *
 * Starting such a handler takes no time, so a node could start thousands at once. Their work would then block the event
 * loop until all their deadlines have passed. If the turns of the loop show that the calls cannot all end in time, they
 * start only as fast as the thread does their work. Handlers that only wait for I/O are never slowed down.
 *
 * @module
 */

import { type CostSample, FEWEST_CALLS, GROWTH, LONG_TURN, ThreadCost } from "./thread_cost.ts";
import type { WaitingCalls } from "./waiting_calls.ts";

/** How many calls of a method may run before further ones wait for a slice, unless more have run just before. */
const FIRST_BATCH = 16;
/** The timeout that is assumed for calls without a deadline, in ms. */
const ASSUMED_TIMEOUT = 2_000;
/** Most work that is started in advance, in ms. */
const WORK_AHEAD = 60;
/** Most work that is started at once to make up for a long turn, in ms. */
const CATCH_UP = 100;
/** Neither of these is more than this share of the calls' timeout. */
const SHARE_OF_TIMEOUT = 1 / 16;
/** After a long turn with several running calls, their number grows only slowly until the loop was idle for this share of it. */
const CAUTION = 1 / 4;

/** A method, as the queue sees it. */
export interface QueuedMethod {
  /** Number of its calls whose handler has started and not ended. */
  readonly inflight: number;
}

/** Decides when the calls of one method may start. All times are in ms, on the steady clock. */
export class Pacer {
  readonly #method: QueuedMethod;
  readonly #cost = new ThreadCost();
  #timeout = ASSUMED_TIMEOUT;
  #batch = FIRST_BATCH;
  /** Idle time for which the batch also limits the waiting calls. */
  #caution = 0;
  /** When the thread will have done the work of the calls that have started; `undefined`: calls are not paced. */
  #doneAt: number | undefined;
  // The following fields are for the time since the last sample.
  #running = 0;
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
    return this.#method.inflight < this.#batch;
  }

  /** Whether a waiting call may start. */
  admits(now: number): boolean {
    if (this.#doneAt === undefined) return this.#caution <= 0 || this.isWithinBatch;
    return this.#doneAt - now < Math.min(WORK_AHEAD, this.#timeout * SHARE_OF_TIMEOUT);
  }

  /** Reports that a call has arrived. A timeout of 0 is none. */
  arrived(timeout: number): void {
    this.#longestTimeout = Math.max(this.#longestTimeout, timeout || ASSUMED_TIMEOUT);
  }

  /** Reports that a handler has started. */
  started(now: number): void {
    this.#running = Math.max(this.#running, this.#method.inflight);
    if (this.#doneAt === undefined) return;
    const earliest = now - Math.min(CATCH_UP, this.#timeout * SHARE_OF_TIMEOUT);
    this.#doneAt = Math.max(earliest, this.#doneAt) + this.#cost.perCall;
  }

  /** Reports that a handler has ended. */
  ended(now: number): void {
    this.#ended++;
    // No work is left, however high its estimate was.
    if (this.#method.inflight === 0 && this.#doneAt !== undefined) this.#doneAt = Math.min(this.#doneAt, now);
  }

  /**
   * Begins to pace if the calls cannot all end in time. Returns whether they are paced.
   *
   * @param waiting Number of the method's calls that wait.
   */
  review(now: number, waiting: number): boolean {
    const { evidence, lastTurn, perCall } = this.#cost;
    const work = evidence === "none" ? 0 : (waiting + this.#method.inflight) * perCall;
    // A call may have waited in its socket for the whole last turn. That alone must not slow down a blameless method.
    const unseen = evidence === "certain" ? lastTurn : 0;
    if (unseen + work > Math.max(this.#timeout, this.#longestTimeout)) this.#doneAt ??= now;
    return this.#doneAt !== undefined;
  }

  /** Adapts to the event loop. */
  observe(
    loop: Pick<CostSample, "blocked" | "certain" | "idle">,
    waiting: Pick<WaitingCalls, "size" | "isOverloaded">,
  ): void {
    if (this.#longestTimeout > 0) this.#timeout = this.#longestTimeout;
    this.#cost.observe({
      ...loop,
      running: this.#running,
      ended: this.#ended,
      timeout: this.#timeout,
      isOverloaded: waiting.size > 0 && waiting.isOverloaded,
    });
    if (this.#cost.evidence === "none" || waiting.size === 0) this.#doneAt = undefined;
    if (loop.blocked >= LONG_TURN && this.#running >= FEWEST_CALLS) {
      // The next turn will show whether the method is the cause. With all waiting calls, it could take many timeouts.
      this.#caution = CAUTION * loop.blocked + loop.idle;
      this.#batch = GROWTH * this.#running;
    } else {
      this.#caution = this.#cost.hasMemory ? this.#caution - loop.idle : 0;
      if (this.#caution <= 0) this.#batch = Math.max(FIRST_BATCH, 2 * this.#running);
    }
    this.#running = this.#method.inflight;
    this.#ended = this.#longestTimeout = 0;
  }
}
