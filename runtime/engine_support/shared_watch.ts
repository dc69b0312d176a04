/**
 * Shares one watch on a server among any number of readers.
 *
 * @module
 */

import { untilAborted } from "../util/async.ts";

/**
 * Runs a watch: reports an initial value, and a new value after each change, until the watch fails or the signal is
 * aborted.
 */
export type RunWatch<T> = (report: (value: T) => void, signal: AbortSignal) => Promise<unknown>;

interface ActiveWatch<T> {
  readonly abortController: AbortController;
  readers: number;
  latest?: { readonly value: T };
  /** Resolves at the next report, or when the watch fails. */
  changed: PromiseWithResolvers<void>;
}

/** Runs a watch while it has at least one reader. After a failure, the next reader restarts the watch. */
export class SharedWatch<T> {
  readonly #watch: RunWatch<T>;
  #active: ActiveWatch<T> | undefined;

  constructor(watch: RunWatch<T>) {
    this.#watch = watch;
  }

  /** The number of readers. */
  get readers(): number {
    return this.#active?.readers ?? 0;
  }

  /**
   * Yields the latest value, and then the new value after each report. A slow reader skips values. Throws if the watch
   * fails.
   */
  async *values(signal: AbortSignal): AsyncGenerator<T, never> {
    signal.throwIfAborted();
    if (this.#active === undefined || this.#active.abortController.signal.aborted) {
      this.#active = this.#start();
    }
    const active = this.#active;
    active.readers++;
    try {
      for (;;) {
        active.abortController.signal.throwIfAborted();
        const { changed, latest } = active;
        if (latest !== undefined) yield latest.value;
        await untilAborted(changed.promise, signal);
      }
    } finally {
      if (--active.readers === 0) active.abortController.abort();
    }
  }

  #start(): ActiveWatch<T> {
    const active: ActiveWatch<T> = {
      abortController: new AbortController(),
      readers: 0,
      changed: Promise.withResolvers(),
    };
    const report = (value: T): void => {
      active.latest = { value };
      active.changed.resolve();
      active.changed = Promise.withResolvers();
    };
    this.#watch(report, active.abortController.signal).catch((error) => {
      active.abortController.abort(error);
      active.changed.resolve();
    });
    return active;
  }
}
