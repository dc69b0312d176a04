/**
 * The errors with which a command of the `muon` tool fails and advises the user what to do.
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

/**
 * An option of the gateway or of the toolkit's libraries, or the flag that it comes from, has a wrong value. A command
 * reports this error as a mistake in its command line.
 */
export class OptionError extends CommandError {
  /** @param next A value or a command line to try instead. */
  constructor(message: string, next: string) {
    super(message, { next, exitCode: 2 });
  }
}

/**
 * Runs code that uses an option. If the code throws a `TypeError` or `RangeError`, throws an {@link OptionError} with
 * the advice `next` instead.
 */
export async function withOptionErrors<T>(action: () => T | Promise<T>, next: string): Promise<T> {
  try {
    return await action();
  } catch (error) {
    if (error instanceof TypeError || error instanceof RangeError) throw new OptionError(error.message, next);
    throw error;
  }
}
