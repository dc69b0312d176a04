/**
 * Shares one watch on a server among any number of readers.
 *
 * @module
 */

import { untilAborted } from "../../runtime/base/util/async.ts";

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
  readonly #runWatch: RunWatch<T>;
  #activeWatch: ActiveWatch<T> | undefined;

  constructor(watch: RunWatch<T>) {
    this.#runWatch = watch;
  }

  /** The number of readers. */
  get readers(): number {
    return this.#activeWatch?.readers ?? 0;
  }

  /**
   * Yields the latest value, and then the new value after each report. A slow reader skips values. Throws if the watch
   * fails.
   */
  async *values(signal: AbortSignal): AsyncGenerator<T, never> {
    signal.throwIfAborted();
    if (this.#activeWatch === undefined || this.#activeWatch.abortController.signal.aborted) {
      this.#activeWatch = this.#start();
    }
    const activeWatch = this.#activeWatch;
    activeWatch.readers++;
    try {
      for (;;) {
        activeWatch.abortController.signal.throwIfAborted();
        const { changed, latest } = activeWatch;
        if (latest !== undefined) yield latest.value;
        await untilAborted(changed.promise, signal);
      }
    } finally {
      if (--activeWatch.readers === 0) activeWatch.abortController.abort();
    }
  }

  #start(): ActiveWatch<T> {
    const activeWatch: ActiveWatch<T> = {
      abortController: new AbortController(),
      readers: 0,
      changed: Promise.withResolvers(),
    };
    const report = (value: T): void => {
      activeWatch.latest = { value };
      activeWatch.changed.resolve();
      activeWatch.changed = Promise.withResolvers();
    };
    this.#runWatch(report, activeWatch.abortController.signal).catch((error) => {
      activeWatch.abortController.abort(error);
      activeWatch.changed.resolve();
    });
    return activeWatch;
  }
}
