/**
 * Keeps readiness checks from piling up while a database does not respond.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";

/**
 * The time after which an unfinished check is abandoned and a new check is started, in ms. The connection of the old
 * check may never respond.
 */
const ABANDON_AFTER = 30_000;

/** Tracks the unfinished checks by key, so that concurrent callers share one check. */
export class RunningChecks<Key, Result> {
  readonly #clock: Clock;
  readonly #runningChecksByKey = new Map<Key, { readonly began: number; readonly result: Promise<Result> }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the result of the check that is running under this key, or starts the check. */
  run(key: Key, check: () => Promise<Result>): Promise<Result> {
    const now = this.#clock.now();
    const runningCheck = this.#runningChecksByKey.get(key);
    if (runningCheck !== undefined && now - runningCheck.began < ABANDON_AFTER) return runningCheck.result;
    const pendingResult: Promise<Result> = check().finally(() => {
      if (this.#runningChecksByKey.get(key)?.result === pendingResult) this.#runningChecksByKey.delete(key);
    });
    this.#runningChecksByKey.set(key, { began: now, result: pendingResult });
    return pendingResult;
  }
}
