/**
 * One watch at a server for any number of readers.
 *
 * @module
 */

import { untilAborted } from "../util/async.ts";

/** Reports a first value, and another value after each change, until it fails or the signal is aborted. */
export type RunWatch<T> = (report: (value: T) => void, signal: AbortSignal) => Promise<unknown>;

interface Run<T> {
  readonly ending: AbortController;
  readers: number;
  latest?: { readonly value: T };
  /** Resolves with the next report, or with the failure. */
  changed: PromiseWithResolvers<void>;
}

/** Runs a watch from its first reader until its last reader has left. After a failure, the next reader starts it again. */
export class SharedWatch<T> {
  readonly #watch: RunWatch<T>;
  #run: Run<T> | undefined;

  constructor(watch: RunWatch<T>) {
    this.#watch = watch;
  }

  /** The number of readers. */
  get readers(): number {
    return this.#run?.readers ?? 0;
  }

  /** Yields the latest value, and again after each report. A slow reader skips values. Throws if the watch fails. */
  async *values(signal: AbortSignal): AsyncGenerator<T, never> {
    signal.throwIfAborted();
    if (this.#run === undefined || this.#run.ending.signal.aborted) this.#run = this.#start();
    const run = this.#run;
    run.readers++;
    try {
      for (;;) {
        run.ending.signal.throwIfAborted();
        const { changed, latest } = run;
        if (latest !== undefined) yield latest.value;
        await untilAborted(changed.promise, signal);
      }
    } finally {
      if (--run.readers === 0) run.ending.abort();
    }
  }

  #start(): Run<T> {
    const run: Run<T> = { ending: new AbortController(), readers: 0, changed: Promise.withResolvers() };
    const report = (value: T): void => {
      run.latest = { value };
      run.changed.resolve();
      run.changed = Promise.withResolvers();
    };
    this.#watch(report, run.ending.signal).catch((error) => {
      run.ending.abort(error);
      run.changed.resolve();
    });
    return run;
  }
}
