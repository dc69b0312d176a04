/**
 * Waits for changes that a broker's file or server announces.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";

/**
 * Counts changes, and wakes the callers that wait for a change. A notification can get lost, so each wait also has a
 * timeout.
 *
 * @example
 * ```ts
 * const seen = changes.count;
 * if (!await look()) await changes.after(seen, { signal });
 * ```
 */
export class ChangeNotifier {
  /**
   * Number of changes so far. Read this count before you poll, and pass it to {@link after}, so that no change is
   * missed.
   */
  count = 0;
  readonly #clock: Clock;
  readonly #maxWait: number;
  readonly #waiters = new Set<() => void>();
  #isClosed = false;

  /** @param maxWait Maximum duration of a wait, in ms. */
  constructor(clock: Clock, maxWait: number) {
    this.#clock = clock;
    this.#maxWait = maxWait;
  }

  /** Resolves as soon as the change count differs from `seenCount`, after `within` ms, or when the signal is aborted. */
  after(
    seenCount: number,
    { within = Infinity, signal }: { readonly within?: number; readonly signal?: AbortSignal | undefined } =
      {},
  ): Promise<void> {
    if (seenCount !== this.count || signal?.aborted || this.#isClosed) return Promise.resolve();
    return new Promise((resolve) => {
      const endWait = () => {
        timer.cancel();
        this.#waiters.delete(endWait);
        signal?.removeEventListener("abort", endWait);
        resolve();
      };
      const timer = this.#clock.after(Math.max(0, Math.min(within, this.#maxWait)), endWait);
      this.#waiters.add(endWait);
      signal?.addEventListener("abort", endWait, { once: true });
    });
  }

  /** Reports a change. */
  wake(): void {
    this.count++;
    for (const endWait of [...this.#waiters]) endWait();
  }

  /** Ends all waits. Later waits end immediately. */
  close(): void {
    this.#isClosed = true;
    this.wake();
  }
}
