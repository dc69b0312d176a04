/**
 * The error when the environment prevents a process from starting.
 *
 * @module
 */

/**
 * Thrown when the environment prevents the start, for example because an address is in use or a file is missing. It is
 * not a bug in the program. The message says what is wrong and what to do. `run` prints it without a stack and exits
 * with code 1.
 */
export class StartError extends Error {
  /** `StartError`. */
  override readonly name = "StartError";

  constructor(message = "", options?: ErrorOptions) {
    super(withoutLaterLines(message), options);
  }
}

/** A value in JSON's quotes, whose first line is followed by an assignment. */
const QUOTED_LINES = /( "(?:[^"\\]|\\["\\tu])*\\[rn])(?=(?:[^"\\]|\\.)*=)(?:[^"\\]|\\.)+"/g;
/** The later lines of a value without quotes, up to the name of its variable. */
const BARE_LINES = /\r(?!\n).*?(?= \((?:MUON|MICRO)_\w+\)|$)/s;

/** Cuts the values in a message at their first line end. If the lines of a `.env` end in CR, its first variable has all its secrets. */
export function withoutLaterLines(message: string): string {
  return message.replaceAll(QUOTED_LINES, '$1…"').replace(BARE_LINES, "\\r…");
}
