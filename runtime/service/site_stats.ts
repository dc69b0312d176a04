/**
 * Statistics of a web site. They are needed because the statistics of calls do not include the responses of middleware,
 * of an application's own routes and of static files.
 *
 * @module
 */

import { RecentCounts, type RecentTotals } from "../base/model/recent_counts.ts";

/**
 * The counts of the responses that a site has produced without a method. They are not listed by route, because any
 * caller may read them, and a path may be a secret.
 */
export interface SiteReport {
  /** The number of responses since the start that did not come from a method. */
  readonly requests: number;
  /** The number of these responses that were server failures. */
  readonly errors: number;
  /** The counts of the responses that did not come from a method, for about the last minute. */
  readonly recent: RecentTotals | undefined;
  /** The number of responses that came from methods in about the last minute. */
  readonly recentCalls: number;
}

/**
 * Whether an HTTP status means that a server has failed. 501 does not count, because any client can cause it by
 * requesting something that is not served.
 */
export function isServerFailure(status: number): boolean {
  return status >= 500 && status !== 501;
}

/** Counts the responses of the site and the routes of one process. */
export class SiteStats {
  /** The numbers of responses. `method` counts the responses of methods, and `ok` and `error` count all other responses. */
  readonly results: Record<"method" | "ok" | "error", number> = { method: 0, ok: 0, error: 0 };
  readonly #clock: { now(): number };
  readonly #recentWithoutMethod = new RecentCounts();
  readonly #recentOfMethods = new RecentCounts();

  constructor(clock: { now(): number }) {
    this.#clock = clock;
  }

  /** Counts a response that did not come from a method. */
  addOwn(status: number): void {
    const hasFailed = isServerFailure(status);
    this.results[hasFailed ? "error" : "ok"]++;
    this.#recentWithoutMethod.add(this.#clock.now(), hasFailed ? "internal" : "ok");
  }

  /** Counts the response of a method. Its outcome is not recorded here, because the statistics of calls have it. */
  addOfMethod(): void {
    this.results.method++;
    this.#recentOfMethods.add(this.#clock.now(), "ok");
  }

  /** Returns the counts for `Debug.Stats`. */
  report(): SiteReport {
    const now = this.#clock.now();
    const { ok, error } = this.results;
    const recentCallCount = this.#recentOfMethods.totals(now)?.requests ?? 0;
    return {
      requests: ok + error,
      errors: error,
      recent: this.#recentWithoutMethod.totals(now),
      recentCalls: recentCallCount,
    };
  }
}
