/**
 * The error with which the gateway and the toolkit's libraries reject an invalid option. A command reports this error
 * as a mistake in its command line.
 *
 * @module
 */

import { CommandError } from "./command_error.ts";

/** An option, or the flag that it comes from, has a wrong value. */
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
