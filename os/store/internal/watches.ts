/**
 * The logic that the watches of all stores share: waiting for a change, and starting again after a failure.
 *
 * @module
 */

import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { Closing } from "../../../runtime/base/util/closing.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import type { KvChange, KvOptions } from "../kv.ts";
import { isRetryable } from "../retries.ts";

/** The delay before a failed watch starts again, in ms. */
const RETRY_DELAY = 500;

/** One uninterrupted period of a watch. After a failure, the watch continues with a new session. */
export class WatchSession {
  /** Aborted when the session ends, for any reason. */
  readonly signal: AbortSignal;
  readonly #clock: Clock;
  #isWoken = false;
  #resume: (() => void) | undefined;

  constructor(clock: Clock, signal: AbortSignal) {
    this.#clock = clock;
    this.signal = signal;
    signal.addEventListener("abort", this.wake, { once: true });
  }

  /** Ends the current wait. If there is none, the next wait returns at once. */
  readonly wake = (): void => {
    this.#isWoken = true;
    this.#resume?.();
  };

  /** Waits until `wake` is called, but at most `ms` milliseconds. Throws if the session has ended. */
  async wait(ms: number): Promise<void> {
    if (!this.#isWoken) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = this.#clock.after(Math.max(0, ms), this.#resume = resolve);
      await promise;
      timer.cancel();
    }
    this.#isWoken = false;
    this.signal.throwIfAborted();
  }
}

/** Runs the watches of one store, and restarts them after interruptions. */
export class WatchRunner {
  readonly #clock: Clock;
  readonly #closing = new Closing();
  readonly #keepsAlive: boolean;
  readonly #maxRetryDelay: number;

  /**
   * @param options `keepsAlive`: whether a watch's connection keeps the process alive, so that the wait before a
   *   reconnect must do so, too. `longestPause`: the delay after a failure doubles up to this many ms.
   */
  constructor(
    clock: Clock,
    options: { readonly keepsAlive?: boolean | undefined; readonly longestPause?: number } = {},
  ) {
    this.#clock = clock;
    this.#keepsAlive = options.keepsAlive ?? false;
    this.#maxRetryDelay = options.longestPause ?? RETRY_DELAY;
  }

  /** Whether {@link WatchRunner.close} was called. */
  get closed(): boolean {
    return this.#closing.aborted;
  }

  /**
   * Runs one session after another, until the signal is aborted or the store is closed. After its first report, a watch
   * keeps retrying while the store is unreachable. Other errors end the watch.
   *
   * @param follow Runs one session: it reports all entries, and then their changes. It returns if it may have missed a
   *   change.
   */
  async *run(
    follow: (session: WatchSession) => AsyncIterable<KvChange>,
    { signal: callerSignal }: KvOptions = {},
  ): AsyncGenerator<KvChange, void> {
    const signal = AbortSignal.any([
      this.#closing.signal,
      ...callerSignal === undefined ? [] : [callerSignal],
    ]);
    let failureCount = 0;
    for (let hasReported = false; !signal.aborted;) {
      const sessionController = new AbortController();
      const endSession = () => sessionController.abort();
      signal.addEventListener("abort", endSession);
      try {
        for await (const change of follow(new WatchSession(this.#clock, sessionController.signal))) {
          hasReported = true;
          failureCount = 0;
          yield change;
          if (signal.aborted) return;
        }
      } catch (error) {
        if (signal.aborted) return;
        if (!hasReported || !isRetryable(error)) throw error;
        const retryDelay = backoff({ first: RETRY_DELAY, longest: this.#maxRetryDelay }, ++failureCount);
        await sleep(this.#clock, retryDelay, { signal, background: !this.#keepsAlive }).catch(() => {});
      } finally {
        signal.removeEventListener("abort", endSession);
        endSession();
      }
    }
  }

  /** Ends all watches. */
  close(): void {
    this.#closing.abort();
  }
}
