/**
 * Adds the causes of an error to its text. Libraries wrap errors, so "Failed query" or "fetch failed" often hides the reason.
 *
 * @module
 */

import { isError, messageOf, MuonError } from "../model/errors.ts";
import { redact } from "./redact.ts";

/** Maximum length of the chain of causes that is followed. The limit is needed because an error may be its own cause. */
const MAX_CAUSES = 8;
/** Maximum number of characters of each message, so that a long query does not push its cause out of a span's detail. */
const MAX_MESSAGE_LENGTH = 150;

/**
 * Returns the text of an error, followed by the first and the deepest of the causes that add information. The result is
 * only for people who may read the log, and must not be sent to a caller.
 */
export function withCauses(text: string, error: unknown): string {
  const messages = [text];
  try {
    let cause = causeOf(error);
    for (let depth = 0; depth < MAX_CAUSES && (isError(cause) || typeof cause === "string"); depth++) {
      const message = cause instanceof MuonError ? cause.detail : messageOf(cause);
      if (!messages.some((earlier) => earlier.includes(message))) messages.push(message);
      cause = causeOf(cause);
    }
  } catch {
    // Ignore a getter of the error that throws. The causes that were collected before are still useful.
  }
  if (messages.length === 1) return text;
  const shownMessages = messages.length > 3 ? [...messages.slice(0, 2), messages.at(-1)!] : messages;
  // Redact before shortening, because a truncated secret may no longer be recognized.
  return shownMessages.map((message) => truncate(redact(message))).join("; caused by: ");
}

/**
 * Returns the abort reason of a signal if that reason is among the causes of an error. Otherwise returns the error.
 * Libraries wrap the abort reason in their own errors, which would look like faults of the handler.
 */
export function unwrapAbort(error: unknown, { aborted, reason }: AbortSignal): unknown {
  try {
    let cause = error;
    for (let depth = 0; aborted && cause !== undefined && depth <= MAX_CAUSES; depth++) {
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

function truncate(message: string): string {
  return message.length > MAX_MESSAGE_LENGTH
    ? `${message.slice(0, MAX_MESSAGE_LENGTH).toWellFormed()}…`
    : message;
}
