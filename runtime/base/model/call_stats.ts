/**
 * Statistics of calls, for servers and clients.
 *
 * @module
 */

import type { Status } from "./errors.ts";
import { Latency } from "../util/latency.ts";

/**
 * Statistics of the calls of one endpoint. They are stored on objects that a call already refers to, so counting a call
 * needs no lookup.
 */
export class CallStats {
  /** Number of successful calls. */
  ok = 0;
  /** Number of failed calls, by status. */
  readonly failed: Map<Status, number> = new Map();
  /** Durations of the calls that have ended. */
  readonly latency: Latency = new Latency();

  /** Number of failed calls. */
  get errors(): number {
    let errorCount = 0;
    for (const count of this.failed.values()) errorCount += count;
    return errorCount;
  }

  /** Counts a successful call. */
  succeed(ms: number): void {
    this.ok++;
    this.latency.observe(ms);
  }

  /** Counts a failed call. `ms` is `undefined` if the call was refused before it started. */
  fail(status: Status, ms?: number): void {
    this.failed.set(status, (this.failed.get(status) ?? 0) + 1);
    if (ms !== undefined) this.latency.observe(ms);
  }
}

/**
 * The statuses that indicate a mistake of the caller. `failed_precondition` is not included, because it depends on the
 * state of the service.
 */
const CALLER_MISTAKE_STATUSES: readonly Status[] = [
  "invalid_argument",
  "out_of_range",
  "unauthenticated",
  "permission_denied",
  "not_found",
  "already_exists",
  "canceled",
];

/** The field of a set of statistics that counts the errors which callers have caused. */
export interface Mistakes {
  /**
   * The number of errors that callers have caused, such as invalid input or a missing token. They are included in
   * `errors`. @default {0}
   */
  readonly mistakes?: number;
}

/** Whether a status means that the caller has made a mistake or has canceled the call. */
export function isCallersMistake(status: string): boolean {
  return CALLER_MISTAKE_STATUSES.includes(status as Status);
}

/** Counts the errors that callers have caused. */
export function mistakesOf({ failed }: CallStats): Mistakes {
  const mistakeCount = CALLER_MISTAKE_STATUSES.reduce((sum, status) => sum + (failed.get(status) ?? 0), 0);
  return mistakeCount === 0 ? {} : { mistakes: mistakeCount };
}
