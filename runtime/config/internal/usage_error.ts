/**
 * The error for a wrong flag, variable or config file.
 *
 * @module
 */

import { withoutLaterLines } from "../../base/system/start_error.ts";

/**
 * A mistake on the command line, in a variable or in the config file. The message names the wrong value and where it
 * was set. `run` prints the message without a stack trace and exits with code 2.
 */
export class UsageError extends TypeError {
  constructor(message = "", options?: ErrorOptions) {
    super(withoutLaterLines(message), options);
  }
}

/** Returns the error for a value that is not `what` it must be. `from` is the flag, variable or file that set it. */
export function wrong(from: string, what: string, value: string): UsageError {
  return new UsageError(`${from} must be ${what}: current value is ${JSON.stringify(value)}`);
}
