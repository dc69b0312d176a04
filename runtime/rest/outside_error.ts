/**
 * What callers outside of the mesh get to know of an error.
 *
 * @module
 */

import { declaredOf } from "../model/declared_detail.ts";
import { MuonError, type Status } from "../model/errors.ts";
import { redact } from "../system/redact.ts";
import { refusal } from "./errors.ts";

/** The text for a call that has failed because its handler could not reach another service. */
export const DEPENDENCY_AWAY = "A service that this one depends on is unavailable";

/** Texts instead of those that may name nodes, files or queries. */
const PLAIN: Partial<Record<Status, string>> = {
  unavailable: "is not available now",
  deadline_exceeded: "did not respond in time",
  resource_exhausted: "has too many calls now",
};

/** Options of {@link errorForOutside}. */
export interface OutsideErrorOptions {
  /** Whether the caller gets the whole text of every error, except for secrets. @default {false} */
  readonly details?: boolean;
  /** Whether the error is the reply of a service in this process, and not the error of a client. @default {false} */
  readonly isReply?: boolean;
}

/**
 * Returns the error that a caller from outside gets. What a service reports itself is passed on without secrets, except for its internal
 * errors and those of its stores. These, and the errors of this process, may name nodes and files.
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
  const refused = refusedInput(cause);
  if (refused !== undefined) return refused;
  const error = isOutputTooLarge(cause) ? new MuonError("internal", cause.detail, { id: cause.id }) : cause;
  if (details) return redactedError(error);
  const { status, id, code } = error;
  const answered = isReply || error.answered;
  const isInternal = status === "internal" || status === "unknown" || status === "data_loss";
  if (answered && !isInternal || status === "canceled") {
    return redactedError(withoutAddresses(error, service));
  }
  const detail = isInternal ? "internal error" : `${service} ${PLAIN[status] ?? "cannot be called"}`;
  return new MuonError(status, detail, { id: answered ? id : service, code, cause });
}

/**
 * Replaces the error of one of muon's parts, such as a store or a broker, whose text may have an address. Without `web`,
 * a public port and the edge take only this step of {@link errorForOutside}.
 */
export function withoutAddresses(error: MuonError, service: string): MuonError {
  const { id, status, code, detail } = error;
  const hasFailed = status === "unavailable" || status === "failed_precondition" ||
    status === "resource_exhausted" && detail.toLowerCase().startsWith(`${id.slice("muon.".length)} at `);
  if (!hasFailed || !/^muon\.(?!service$|server$)/.test(id) || declaredOf(error) !== undefined) return error;
  return new MuonError(status, "Something that this service depends on has failed", {
    id: service,
    code,
    cause: error,
  });
}

/** Returns an error without the secrets that the log would hide, for those who may see the rest of its text. */
export function redactedError(thrown: unknown): MuonError {
  const error = MuonError.from(thrown);
  const { status, id, code, details, where, notProcessed, answered } = error;
  const detail = redact(error.detail);
  const attempts = where.attempts?.map((attempt) => ({ ...attempt, error: redact(attempt.error) }));
  if (detail === error.detail && JSON.stringify(attempts) === JSON.stringify(where.attempts)) return error;
  const options = {
    id,
    code,
    notProcessed,
    answered,
    where: { ...where, ...attempts && { attempts } },
    ...details && { details },
  };
  return Object.defineProperties(new MuonError(status, detail, options), {
    header: { value: error.header },
    trailer: { value: error.trailer },
  });
}

/** Whether an output exceeds `maxMessage`. That is no fault of the client, and trying again does not help. */
function isOutputTooLarge({ status, detail, answered }: MuonError): boolean {
  return status === "resource_exhausted" && detail.endsWith("limit maxMessage)") &&
    (detail.startsWith("the output has ") || !answered && detail.startsWith("a message has "));
}

/** Returns the error for an input that this process could not pass on. Its text is only about what the client sent. */
function refusedInput({ id, status, detail, answered, notProcessed }: MuonError): MuonError | undefined {
  const isOwn = id === "muon.rest" || id === "muon.codec" ||
    /^(?:Cannot encode |the input has \d+ bytes)/.test(detail) ||
    notProcessed && detail.startsWith("the metadata has ");
  const isWrong = status === "invalid_argument" || status === "resource_exhausted";
  return !answered && isOwn && isWrong ? refusal(status, detail) : undefined;
}
