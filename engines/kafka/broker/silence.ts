/**
 * Tells a node that is silent from a node that is slow, or that enforces a quota. No I/O.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";

/** A program cannot see how far an upload has come. It gets 1 ms for so many bytes, and at most so many ms. */
const UPLOAD = { bytesPerMs: 50, longest: 20_000 };

/** Times the requests of one connection. */
export class Silence {
  readonly #clock: Clock;
  #heardAt = -Infinity;
  #throttledUntil = -Infinity;
  /** The size of the requests that have no response yet. */
  #uploading = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Until when the node reads no request because of a quota, on the monotonic clock. */
  get throttledUntil(): number {
    return this.#throttledUntil;
  }

  /** Notes that bytes have arrived. */
  heard(): void {
    this.#heardAt = this.#clock.now();
  }

  /** Notes that the node has announced a pause of so many ms. */
  throttled(ms: number): void {
    this.#throttledUntil = this.#clock.now() + ms;
  }

  /** Calls `expired` when the node has been silent for `timeout` ms without a reason. Dispose it at the response. */
  watch(
    { timeout, bytes }: { readonly timeout: number; readonly bytes: number },
    expired: () => void,
  ): Disposable {
    const clock = this.#clock;
    const began = clock.now();
    const check = (): void => {
      const upload = Math.min(UPLOAD.longest, this.#uploading / UPLOAD.bytesPerMs);
      const left = Math.max(began, this.#heardAt, this.#throttledUntil) + upload + timeout - clock.now();
      if (left > 0) timer = clock.after(Math.ceil(Math.min(left, timeout)), check);
      else expired();
    };
    let timer = clock.after(timeout, check);
    this.#uploading += bytes;
    return {
      [Symbol.dispose]: () => {
        timer.cancel();
        this.#uploading -= bytes;
      },
    };
  }
}
