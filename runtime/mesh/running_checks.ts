/**
 * Keeps readiness checks from piling up while a database does not respond.
 *
 * @module
 */

import type { Clock } from "../system/clock.ts";

/**
 * The time after which an unfinished check is abandoned and a new check is started, in ms. The connection of the old
 * check may never respond.
 */
const ABANDON_AFTER = 30_000;

/** Tracks the unfinished checks by key, so that concurrent callers share one check. */
export class RunningChecks<Key, Result> {
  readonly #clock: Clock;
  readonly #running = new Map<Key, { readonly began: number; readonly result: Promise<Result> }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the result of the check that is running under this key, or starts the check. */
  run(key: Key, check: () => Promise<Result>): Promise<Result> {
    const now = this.#clock.now();
    const running = this.#running.get(key);
    if (running !== undefined && now - running.began < ABANDON_AFTER) return running.result;
    const result: Promise<Result> = check().finally(() => {
      if (this.#running.get(key)?.result === result) this.#running.delete(key);
    });
    this.#running.set(key, { began: now, result });
    return result;
  }
}
