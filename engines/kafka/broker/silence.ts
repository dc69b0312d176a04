/**
 * Distinguishes an unresponsive node from a node that is only slow, or that is enforcing a quota. This module does no
 * I/O.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";

/**
 * The extra time that a request gets for its upload: 1 ms for each `bytesPerMs` bytes, and at most `longest` ms. It is
 * an estimate, because a program cannot see the progress of an upload.
 */
const UPLOAD_ALLOWANCE = { bytesPerMs: 50, longest: 20_000 };

/** Detects when the node of one connection has been silent for too long while requests are pending. */
export class SilenceMonitor {
  readonly #clock: Clock;
  #lastReceivedAt = -Infinity;
  #throttledUntil = -Infinity;
  /** The total size of the requests that have no response yet, in bytes. */
  #pendingRequestBytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The time until which the node reads no requests because of a quota, on the monotonic clock. */
  get throttledUntil(): number {
    return this.#throttledUntil;
  }

  /** Records that bytes have arrived from the node. */
  heard(): void {
    this.#lastReceivedAt = this.#clock.now();
  }

  /** Records that the node has announced a quota pause of `ms` milliseconds. */
  throttled(ms: number): void {
    this.#throttledUntil = this.#clock.now() + ms;
  }

  /**
   * Calls `onTimeout` when the node has been silent for `timeout` ms, not counting quota pauses and the time for
   * uploads. Dispose the result when the response arrives.
   */
  watch(
    { timeout, bytes }: { readonly timeout: number; readonly bytes: number },
    onTimeout: () => void,
  ): Disposable {
    const clock = this.#clock;
    const startedAt = clock.now();
    const checkForSilence = (): void => {
      const uploadTime = Math.min(
        UPLOAD_ALLOWANCE.longest,
        this.#pendingRequestBytes / UPLOAD_ALLOWANCE.bytesPerMs,
      );
      const remainingTime = Math.max(startedAt, this.#lastReceivedAt, this.#throttledUntil) + uploadTime +
        timeout - clock.now();
      if (remainingTime > 0) {
        timer = clock.after(Math.ceil(Math.min(remainingTime, timeout)), checkForSilence);
      } else onTimeout();
    };
    let timer = clock.after(timeout, checkForSilence);
    this.#pendingRequestBytes += bytes;
    return {
      [Symbol.dispose]: () => {
        timer.cancel();
        this.#pendingRequestBytes -= bytes;
      },
    };
  }
}
