/**
 * Distinguishes the errors that muon raises from the errors that users' code throws. A workflow undoes its steps only
 * for errors of users' code.
 *
 * An error of muon is marked in one of two ways: its `id` names a part of muon, such as `muon.auth`, or it has a
 * reason. Both marks reach the caller over every transport.
 *
 * @module
 */

import type { ErrorReason } from "./error_reason.ts";
import {
  errorReason,
  isError,
  isOfCall,
  MuonError,
  type MuonErrorOptions,
  type Status,
  withReason,
} from "./errors.ts";

/**
 * The ids that muon's client gives to error responses from servers of other frameworks. They begin with `muon.`, but
 * the errors are not muon's.
 */
const FOREIGN_ERROR_IDS: readonly string[] = ["muon.grpc", "muon.http"];

/** The statuses with which a handler refuses a call although the caller has made no mistake. */
const REFUSAL_STATUSES: readonly Status[] = ["failed_precondition", "resource_exhausted", "aborted"];

/**
 * Creates an error that is marked as raised by muon, but has the `id` of the service, so that callers from outside see
 * its message.
 */
export function ownError(
  status: Status,
  detail: string,
  { reason = "refused", ...options }: MuonErrorOptions & { readonly reason?: ErrorReason } = {},
): MuonError {
  return withReason(new MuonError(status, detail, options), reason);
}

/** Whether muon or an engine has raised an error, in this process or in a called service. */
export function isRaisedByMuon(error: MuonError): boolean {
  const { id, answered, notProcessed } = error;
  if (errorReason(error) !== undefined || (notProcessed && isOfCall(error))) return true;
  return id.startsWith("muon.") && !(answered && FOREIGN_ERROR_IDS.includes(id));
}

/**
 * Whether a call has failed although its service works correctly: the handler has refused the call, as with "sold out",
 * or one customer has reached a limit. Overload, a full disk and a failed database login have the same statuses, but do
 * not count, because muon raises those errors.
 */
export function isDeliberateRefusal(error: MuonError): boolean {
  return REFUSAL_STATUSES.includes(error.status) &&
    (errorReason(error) === "limit_of_key" || !isRaisedByMuon(error));
}

/** Marks an error that replaces `original` as raised by muon, if muon has raised `original`. The reason is copied, too. */
export function withOriginOf(original: MuonError, error: MuonError): MuonError {
  return withReason(error, errorReason(original) ?? (isRaisedByMuon(original) ? "refused" : undefined));
}

/**
 * Whether the error, or any error in its chain of causes, means that `once` has refused to repeat a call that may have
 * taken effect. After the `ttl` of `once`, the repeated call would run.
 */
export function hasUnknownOutcome(thrown: unknown): boolean {
  const causeChain = new Set<Error>();
  for (let error = thrown; isError(error) && !causeChain.has(error); error = error.cause) {
    causeChain.add(error);
  }
  return [...causeChain].some(isRefusedRepeat);
}

function isRefusedRepeat(thrown: Error): boolean {
  const reason = errorReason(thrown);
  if (reason !== undefined) return reason === "outcome_unknown" || reason === "inner_outcome_unknown";
  // Fall back to the id and the status, because the journals of old runs have errors without a reason.
  return thrown instanceof MuonError && thrown.id === "muon.once" && thrown.status === "aborted";
}
