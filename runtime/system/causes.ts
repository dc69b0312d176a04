/**
 * Adds the causes of an error to its text. Libraries wrap errors, so "Failed query" or "fetch failed" often hides the reason.
 *
 * @module
 */

import { isError, messageOf, MuonError } from "../model/errors.ts";
import { redactError } from "./redact.ts";

/** Most causes that are followed. An error may be its own cause. */
const MOST_CAUSES = 8;
/** Most characters of each message, so that a long query leaves room for its cause in the detail of a span. */
const LONGEST_MESSAGE = 150;

/**
 * Returns the text of an error, followed by its first and its deepest cause that say something new. The result is for
 * those who may read the log, and must not be sent to a caller.
 */
export function withCauses(text: string, error: unknown): string {
  const messages = [text];
  try {
    let cause = causeOf(error);
    for (let depth = 0; depth < MOST_CAUSES && (isError(cause) || typeof cause === "string"); depth++) {
      const message = cause instanceof MuonError ? cause.detail : messageOf(cause);
      if (!messages.some((earlier) => earlier.includes(message))) messages.push(message);
      cause = causeOf(cause);
    }
  } catch {
    // A getter of the error has thrown. The causes before it are still of use.
  }
  if (messages.length === 1) return text;
  const shown = messages.length > 3 ? [...messages.slice(0, 2), messages.at(-1)!] : messages;
  // A secret that is cut first may no longer be recognized.
  return shown.map((message) => shortened(redactError(message))).join("; caused by: ");
}

/**
 * Returns the reason of an aborted signal if an error has that reason among its causes, and otherwise the error. Libraries
 * wrap the reason in errors of their own, which would look like faults of the handler.
 */
export function unwrapAbort(error: unknown, { aborted, reason }: AbortSignal): unknown {
  try {
    let cause = error;
    for (let depth = 0; aborted && cause !== undefined && depth <= MOST_CAUSES; depth++) {
      if (cause === reason) return reason;
      cause = causeOf(cause);
    }
  } catch {
    // A getter of the error has thrown, so the error is reported as it is.
  }
  return error;
}

function causeOf(error: unknown): unknown {
  if (!isError(error)) return undefined;
  return error instanceof AggregateError ? error.cause ?? error.errors[0] : error.cause;
}

function shortened(message: string): string {
  return message.length > LONGEST_MESSAGE ? `${message.slice(0, LONGEST_MESSAGE).toWellFormed()}…` : message;
}
