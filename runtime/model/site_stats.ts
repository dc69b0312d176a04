/**
 * Statistics of a site. Those of calls miss the responses of middleware, of an application's own routes and of files.
 *
 * @module
 */

import { RecentCounts, type RecentTotals } from "./recent_counts.ts";

/** What a site has responded itself. Any caller may read this, and a path may be a secret, so it has no routes. */
export interface SiteReport {
  /** Responses since the start that no method has made. */
  readonly requests: number;
  /** The failures among them. */
  readonly errors: number;
  /** The same for about the last minute. */
  readonly recent: RecentTotals | undefined;
  /** The responses of methods in that minute. */
  readonly recentCalls: number;
}

/** Whether an HTTP status means that a server has failed. Any client can cause 501, by asking for what is not served. */
export function isServerFailure(status: number): boolean {
  return status >= 500 && status !== 501;
}

/** Counts the responses of the site and the routes of one process. */
export class SiteStats {
  /** The numbers of responses: those that a method has made, and the others by whether they are failures. */
  readonly results: Record<"method" | "ok" | "error", number> = { method: 0, ok: 0, error: 0 };
  readonly #clock: { now(): number };
  readonly #own = new RecentCounts();
  readonly #ofMethods = new RecentCounts();

  constructor(clock: { now(): number }) {
    this.#clock = clock;
  }

  /** Counts a response that no method has made. */
  addOwn(status: number): void {
    const hasFailed = isServerFailure(status);
    this.results[hasFailed ? "error" : "ok"]++;
    this.#own.add(this.#clock.now(), hasFailed ? "internal" : "ok");
  }

  /** Counts the response of a method. The statistics of calls know whether that method has failed. */
  addOfMethod(): void {
    this.results.method++;
    this.#ofMethods.add(this.#clock.now(), "ok");
  }

  /** Returns the counts for `Debug.Stats`. */
  report(): SiteReport {
    const now = this.#clock.now();
    const { ok, error } = this.results;
    const recentCalls = this.#ofMethods.totals(now)?.requests ?? 0;
    return { requests: ok + error, errors: error, recent: this.#own.totals(now), recentCalls };
  }
}
