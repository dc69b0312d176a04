/**
 * Tells the errors that muon raises from those that users' code throws. A workflow undoes its steps only for the latter.
 *
 * An error of muon says so in one of two ways: its `id` names a part of muon, such as `muon.auth`, or it has a reason. Both
 * reach the caller over every transport.
 *
 * @module
 */

import {
  givenReason,
  isError,
  isOfCall,
  MuonError,
  type MuonErrorOptions,
  type Status,
  withReason,
} from "./errors.ts";

/** A client gives these ids to the error with which a server of another framework has responded. */
const FOREIGN_IDS: readonly string[] = ["muon.grpc", "muon.http"];

/** The statuses with which a handler refuses a call that is no mistake of its caller. */
const REFUSING: readonly Status[] = ["failed_precondition", "resource_exhausted", "aborted"];

/** Creates an error of muon that has the `id` of the service, so that callers from outside see its text. */
export function ownError(status: Status, detail: string, options?: MuonErrorOptions): MuonError {
  return withReason(new MuonError(status, detail, options), "refused");
}

/** Whether muon or an engine has raised an error, in this process or in a called service. */
export function isOwnError(error: MuonError): boolean {
  const { id, answered, notProcessed } = error;
  if (givenReason(error) !== undefined || (notProcessed && isOfCall(error))) return true;
  return id.startsWith("muon.") && !(answered && FOREIGN_IDS.includes(id));
}

/**
 * Whether a call has failed although its service works: the handler has refused it, as with "sold out", or one customer has
 * reached a limit. Overload, a full disk and a refused login at a database have the same statuses, but muon raises them.
 */
export function isDeliberateRefusal(error: MuonError): boolean {
  return REFUSING.includes(error.status) && (givenReason(error) === "limit_of_key" || !isOwnError(error));
}

/** Lets a new error that stands for another error count as muon's own if the original does. */
export function standingFor(original: MuonError, error: MuonError): MuonError {
  return withReason(error, givenReason(original) ?? (isOwnError(original) ? "refused" : undefined));
}

/**
 * Whether `once` has refused the repeat of a call that may have taken effect, or such a refusal is a `cause` of the error. After
 * its `ttl`, the repeat would run.
 */
export function hasUnknownOutcome(thrown: unknown): boolean {
  const chain = new Set<Error>();
  for (let error = thrown; isError(error) && !chain.has(error); error = error.cause) chain.add(error);
  return [...chain].some(isRefusedRepeat);
}

function isRefusedRepeat(thrown: Error): boolean {
  const reason = givenReason(thrown);
  if (reason !== undefined) return reason === "outcome_unknown" || reason === "inner_outcome_unknown";
  // Earlier releases send no reason.
  return thrown instanceof MuonError && thrown.id === "muon.once" && thrown.status === "aborted";
}

/**
 * The errors with which a bucket has refused a value, or an outbox has refused an event. The program has computed that value,
 * so a log needs their stack.
 */
export const REFUSED_VALUES: WeakSet<object> = new WeakSet();
