/**
 * Statistics of calls, for servers and clients.
 *
 * @module
 */

import type { Status } from "./errors.ts";
import { Latency } from "../util/latency.ts";

/**
 * Statistics of the calls of one endpoint. They are stored on objects that a call already has, which saves a lookup.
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
    let errors = 0;
    for (const count of this.failed.values()) errors += count;
    return errors;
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

/** The statuses that a caller causes. `failed_precondition` is none of them: it depends on the state of the service. */
const MISTAKES: readonly Status[] = [
  "invalid_argument",
  "out_of_range",
  "unauthenticated",
  "permission_denied",
  "not_found",
  "already_exists",
  "canceled",
];

/** The part of some counts that says how many errors the callers have caused. */
export interface Mistakes {
  /** Such errors, as a wrong input or a missing token. They are included in `errors`. @default {0} */
  readonly mistakes?: number;
}

/** Whether a status means that the caller has made a mistake, or has given up. */
export function isCallersMistake(status: string): boolean {
  return MISTAKES.includes(status as Status);
}

/** Counts the errors that callers have caused. */
export function mistakesOf({ failed }: CallStats): Mistakes {
  const mistakes = MISTAKES.reduce((sum, status) => sum + (failed.get(status) ?? 0), 0);
  return mistakes === 0 ? {} : { mistakes };
}
