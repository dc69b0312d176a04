/**
 * The error with which a command of the `muon` tool fails and advises the user what to do.
 *
 * @module
 */

import type { Status } from "../../base/model/status.ts";

/** Why a command failed, and what to do next. */
export class CommandError extends Error {
  /** What the user should do next: a command line to try, or a sentence of advice. */
  readonly next: string;
  /** The exit code of the process. 2 means that the command line is wrong and nothing was sent; 1 is any other failure. */
  readonly exitCode: 1 | 2;
  /**
   * The status that the command reports in its JSON output. By default `invalid_argument` for the exit code 2, else
   * `not_found`.
   */
  readonly status: Status;

  /** @param options The fields of the error. `exitCode` is 1 by default. */
  constructor(
    message: string,
    options: {
      readonly next: string;
      readonly exitCode?: 1 | 2;
      readonly status?: Status;
      readonly cause?: unknown;
    },
  ) {
    super(message, { cause: options.cause });
    this.next = options.next;
    this.exitCode = options.exitCode ?? 1;
    this.status = options.status ?? (this.exitCode === 2 ? "invalid_argument" : "not_found");
  }
}
