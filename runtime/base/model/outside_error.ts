/**
 * Decides how much of an error is shown to callers outside of the mesh.
 *
 * @module
 */

import { errorReason, MuonError, type Status, withReason } from "./errors.ts";
import { redactForCaller } from "../log/redact.ts";
import { declaredOf } from "./declared_detail.ts";
import { ownError } from "./own_errors.ts";

/** Generic texts, by status. They replace error texts that may name nodes, files or queries. */
const GENERIC_TEXTS: Partial<Record<Status, string>> = {
  unavailable: "is not available now",
  deadline_exceeded: "did not respond in time",
  canceled: "was called, but the call was canceled",
  resource_exhausted: "has too many calls now",
};

/** Options of {@link errorForOutside}. */
export interface OutsideErrorOptions {
  /** Whether the caller gets the whole text of every error, except for secrets. @default {false} */
  readonly details?: boolean;
  /**
   * Whether the error is a reply from a service in this process, rather than an error that a client of the service
   * threw. @default {false}
   */
  readonly isReply?: boolean;
}

/**
 * Returns the error that a caller outside of the mesh gets. An error that a service reports itself is passed on without
 * secrets. Internal errors, errors of the service's stores, and errors of this process get a generic text, because they
 * may name nodes and files.
 *
 * @param thrown What a call to the service threw.
 * @param service Name of the service.
 *
 * @example
 * ```ts
 * errorForOutside(new Error("cannot read /srv/db"), "shop.orders").detail; // "internal error"
 * ```
 */
export function errorForOutside(
  thrown: unknown,
  service: string,
  { details = false, isReply = false }: OutsideErrorOptions = {},
): MuonError {
  const cause = MuonError.from(thrown);
  const inputError = inputErrorOf(cause);
  if (inputError !== undefined) return inputError;
  const error = isOutputTooLarge(cause) ? new MuonError("internal", cause.detail, { id: cause.id }) : cause;
  if (details) return redactedError(error);
  const { status, id, code } = error;
  const isAnswered = isReply || error.answered;
  const isInternal = status === "internal" || status === "unknown" || status === "data_loss";
  if (isAnswered && !isInternal) {
    return redactedError(withoutAddresses(error, service));
  }
  const detail = isInternal ? "internal error" : `${service} ${GENERIC_TEXTS[status] ?? "cannot be called"}`;
  const replacementError = new MuonError(status, detail, { id: isAnswered ? id : service, code, cause });
  return isInternal ? withReason(replacementError, "hidden") : replacementError;
}

/** Removes the secrets from an error, for callers who may see the rest of its text. */
export function redactedError(thrown: unknown): MuonError {
  const error = MuonError.from(thrown);
  const { status, id, code, details, where, notProcessed, answered } = error;
  const detail = redactForCaller(error.detail);
  const attempts = where.attempts?.map((attempt) => ({ ...attempt, error: redactForCaller(attempt.error) }));
  if (detail === error.detail && JSON.stringify(attempts) === JSON.stringify(where.attempts)) return error;
  const options = {
    id,
    code,
    notProcessed,
    answered,
    where: { ...where, ...attempts && { attempts } },
    ...details && { details },
  };
  return Object.defineProperties(withReason(new MuonError(status, detail, options), errorReason(error)), {
    header: { value: error.header },
    trailer: { value: error.trailer },
  });
}

/** Whether an error says that an output exceeds `maxMessage`. This is not the client's fault, and a retry does not help. */
function isOutputTooLarge(error: MuonError): boolean {
  const reason = errorReason(error);
  return error.status === "resource_exhausted" &&
    (reason === "output_too_large" || reason === "envelope_too_large" && !error.answered);
}

/**
 * Returns the error to show if this process refused the input before passing it on; otherwise `undefined`. Its text is
 * safe to show, because it describes only what the client sent.
 */
function inputErrorOf(error: MuonError): MuonError | undefined {
  const { id, status, detail, answered, notProcessed } = error;
  const reason = errorReason(error);
  const isFromInputHandling = id === "muon.rest" || id === "muon.codec" || reason === "unencodable" ||
    reason === "input_too_large" || notProcessed && reason === "metadata_too_large";
  const hasClientErrorStatus = status === "invalid_argument" || status === "resource_exhausted";
  return !answered && isFromInputHandling && hasClientErrorStatus
    ? withReason(new MuonError(status, detail, { id: "muon.rest", notProcessed: true }), reason)
    : undefined;
}

/**
 * Replaces the error of a muon component, such as a store or a broker, with a generic error, because its text may
 * contain an address.
 */
function withoutAddresses(error: MuonError, service: string): MuonError {
  const { id, status, code } = error;
  const hasFailed = status === "unavailable" || status === "failed_precondition" ||
    errorReason(error) === "engine_full";
  if (
    !hasFailed || !/^muon\.(?!service$|server$|endless$|rest$)/.test(id) || declaredOf(error) !== undefined
  ) {
    return error;
  }
  return ownError(status, "Something that this service depends on has failed", {
    id: service,
    code,
    cause: error,
  });
}
