/**
 * The clock. It is passed in, so that tests can replace it.
 *
 * @module
 */

/** A timer that can be cancelled. */
export interface Timer {
  /** Cancels the timer; does nothing once it has fired. */
  cancel(): void;
}

/**
 * A source of time. The adapters provide the machine's clock. {@link VirtualClock} is a clock that a test controls.
 *
 * @example
 * ```ts
 * const timer = clock.after(5_000, () => console.log("five seconds later"));
 * timer.cancel();
 * ```
 */
export interface Clock {
  /** Whether it moves only when a test advances it. @default {false} */
  readonly virtual?: boolean;
  /**
   * Milliseconds since the Unix epoch on a steady clock, which never goes back or jumps. Use it for deadlines and
   * latencies.
   */
  now(): number;
  /** Milliseconds since the Unix epoch on the system's clock. Comparable between processes, but it may jump. */
  wall(): number;
  /**
   * Calls back once, after at least `ms` milliseconds.
   *
   * @param ms Delay in milliseconds, from 0 to 2^31 - 1.
   * @param callback What to call; it must not throw.
   * @param options `background`: the timer alone does not keep the process alive. @default {background: true}
   */
  after(ms: number, callback: () => void, options?: { readonly background?: boolean }): Timer;
  /**
   * For a virtual clock: calls back when the wall clock has reached a time, also by a jump.
   *
   * @default {the caller reads the wall clock from time to time}
   */
  at?(time: number, callback: () => void): Timer;
  /**
   * For a virtual clock: resolves after all microtasks. The clock stands still until the work that follows has ended, too.
   *
   * @default {`endOfTurn` of the platform}
   */
  nextTurn?(): Promise<void>;
  /** For a virtual clock: stands still until real work has ended. Use {@link outsideOfTime}. @default {it goes on} */
  outside?<T>(work: Promise<T>): Promise<T>;
}

/** Waits for work that takes real time, such as an `import()`. A virtual clock lets no timeout pass meanwhile. */
export function outsideOfTime<T>(clock: Clock, work: Promise<T>): Promise<T> {
  return clock.outside?.(work) ?? work;
}

/**
 * Waits for a given time.
 *
 * @param clock The clock to use.
 * @param ms Duration in milliseconds.
 * @param options `signal` ends the wait early; `background` as in {@link Clock.after}. @default {background: false}
 * @throws The signal's reason, if the signal is aborted.
 *
 * @example
 * ```ts
 * await sleep(clock, 100, { signal });
 * ```
 */
export function sleep(
  clock: Clock,
  ms: number,
  options: { readonly signal?: AbortSignal | undefined; readonly background?: boolean } = {},
): Promise<void> {
  const { signal } = options;
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason);
    const abort = () => {
      timer.cancel();
      reject(signal!.reason);
    };
    const timer = clock.after(ms, () => {
      signal?.removeEventListener("abort", abort);
      resolve();
    }, { background: options.background ?? false });
    signal?.addEventListener("abort", abort, { once: true });
  });
}
