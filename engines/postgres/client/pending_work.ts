/**
 * Tracks the requests that wait for one server, and fails them if the server is silent for too long.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import { LinkedList, type ListNode } from "../../../runtime/base/util/linked_list.ts";
import { sharedTimers } from "../../../runtime/base/util/timer_wheel.ts";
import { afterSilence, type SilenceOptions } from "../../../runtime/base/system/silence.ts";

/** A request that has no response yet. */
export interface PendingRequest extends Omit<SilenceOptions, "hasReceived"> {
  /** Called if the server has been silent for too long. */
  readonly fail: (error: Error) => void;
  /** The place of the request in its {@link PendingWork}, which sets it. */
  node?: ListNode<PendingRequest>;
}

/**
 * The pending requests to one server. Only the oldest request's timeout is running, because later requests may be
 * queued behind it on the connection.
 */
export class PendingWork {
  readonly #timers: Pick<Clock, "after">;
  readonly #hasReceived: () => boolean;
  /** The pending requests, oldest first. */
  readonly #pendingRequests = new LinkedList<PendingRequest>();
  #oldestRequest: { readonly work: PendingRequest; readonly timer: Timer } | undefined;
  /** The timeout error. It is set once the server has failed to respond in time. */
  #timeoutError: Error | undefined;

  /** @param hasReceived See `hasReceived` in {@link SilenceOptions}. */
  constructor(clock: Clock, hasReceived: () => boolean) {
    this.#timers = sharedTimers(clock);
    this.#hasReceived = hasReceived;
  }

  /** Adds a request that was just sent. The request fails at once if the server has already been silent for too long. */
  add(work: PendingRequest): void {
    if (this.#timeoutError !== undefined) return work.fail(this.#timeoutError);
    work.node = this.#pendingRequests.add(work);
    if (this.#oldestRequest === undefined) this.#startTimeout(work);
  }

  /** Removes a request that has ended. */
  delete(work: PendingRequest): void {
    if (work.node !== undefined) this.#pendingRequests.delete(work.node);
    if (this.#oldestRequest?.work !== work) return;
    this.#oldestRequest.timer.cancel();
    this.#oldestRequest = undefined;
    const nextRequest = this.#pendingRequests.first?.value;
    if (nextRequest !== undefined) this.#startTimeout(nextRequest);
  }

  #startTimeout(work: PendingRequest): void {
    const { timeout, sends } = work;
    const options = { timeout, sends, hasReceived: this.#hasReceived, progressed: this.#reportProgress };
    this.#oldestRequest = { work, timer: afterSilence(this.#timers, options, () => this.#failAll(timeout)) };
  }

  /**
   * Reports progress to all pending requests, because all of them may be queued behind the transfer that has
   * progressed.
   */
  readonly #reportProgress = (): void =>
    this.#pendingRequests.values().forEach((work) => work.progressed?.());

  #failAll(timeout: number): void {
    this.#timeoutError = new Error(`no response within ${timeout} ms`);
    const failedRequests = this.#pendingRequests.values();
    for (const { node } of failedRequests) this.#pendingRequests.delete(node!);
    for (const work of failedRequests) work.fail(this.#timeoutError);
  }
}
