/**
 * What callers outside of the mesh get to know of an error.
 *
 * @module
 */

import { MuonError, type Status } from "../../mod.ts";
import { forPublic } from "../../runtime/server/reply_error.ts";
import { redact } from "../process/command_line.ts";

/** Errors for callers whose cause is in the log. A host reports one again if it cuts a response off. */
export const LOGGED: WeakSet<MuonError> = new WeakSet();

/** Texts instead of those that may name nodes, files or queries. */
const PLAIN: Partial<Record<Status, string>> = {
  unavailable: "is not available now",
  deadline_exceeded: "did not respond in time",
  resource_exhausted: "has too many calls now",
};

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
export function errorForOutside(thrown: unknown, service: string): MuonError {
  const error = MuonError.from(thrown);
  const { status, id, code, answered } = error;
  const isInternal = status === "internal" || status === "unknown" || status === "data_loss";
  if (answered && !isInternal || status === "canceled") return redactedError(forPublic(error, service));
  return new MuonError(
    status,
    isInternal ? "internal error" : `${service} ${PLAIN[status] ?? "cannot be called"}`,
    {
      id: answered ? id : service,
      code,
    },
  );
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
