/**
 * The error of a command that has advice for its user.
 *
 * @module
 */

import type { Status } from "../model/status.ts";

/** Why a command failed, and what to do next. */
export class CommandError extends Error {
  /** A command line to try, or a sentence. */
  readonly next: string;
  /** 2: the command line is wrong, and nothing was sent. */
  readonly exitCode: 1 | 2;
  /** Its status in JSON. By default `invalid_argument` for the exit code 2, else `not_found`. */
  readonly status: Status;

  /** @param how `exitCode` is 1 unless it says so. */
  constructor(
    message: string,
    how: {
      readonly next: string;
      readonly exitCode?: 1 | 2;
      readonly status?: Status;
      readonly cause?: unknown;
    },
  ) {
    super(message, { cause: how.cause });
    this.next = how.next;
    this.exitCode = how.exitCode ?? 1;
    this.status = how.status ?? (this.exitCode === 2 ? "invalid_argument" : "not_found");
  }
}
