/**
 * The errors with which muon.v1 itself ends calls.
 *
 * @module
 */

import { errorReason, MuonError, type Status, type Where, withReason } from "../../base/model/errors.ts";
import { isRenewal } from "../../base/model/renewal.ts";

/** Error text for callers of a stream that ends because the service stops. */
export const STOPPED = "the service stopped before the stream had ended";

/** The connection is lost, or accepts no more calls. */
export function unavailable(detail: string): MuonError {
  return failure("unavailable", detail);
}

/** A limit is reached. */
export function exhausted(detail: string): MuonError {
  return failure("resource_exhausted", detail);
}

/** The deadline has passed. */
export function late(detail: string): MuonError {
  return failure("deadline_exceeded", detail);
}

/** The caller has too many open calls. */
export function tooMany(limit: number): MuonError {
  return exhausted(`${limit} calls are open on the connection already (limit maxStreams)`);
}

/** A message is larger than the peer accepts. */
export function tooLarge(what: "input" | "output", size: number, limit: number): MuonError {
  const detail = `the ${what} has ${size} bytes, and the peer takes ${limit} (its limit maxMessage)`;
  return withReason(exhausted(detail), `${what}_too_large`);
}

/** Too many bytes wait to be sent. */
export function tooMuchUnsent(bytes: number, limit: number): MuonError {
  return exhausted(
    `${bytes} bytes wait on the connection until the peer takes them, and no more may (limit unsent ${limit})`,
  );
}

/** A stream is ended to make room for the messages of others. */
export function notRead(limit: number): MuonError {
  return exhausted(`the stream is not read, and other streams need its room (limit held ${limit})`);
}

/** Returns the error for the abort reason of a caller's signal. */
export function abortError(reason: unknown, id = "muon.wire"): MuonError {
  return MuonError.from(reason, {
    id,
    status: (reason as { name?: unknown } | undefined)?.name === "TimeoutError"
      ? "deadline_exceeded"
      : "canceled",
  });
}

/** Returns the same error for a call that never ran (`notProcessed`). */
export function unrun(error: MuonError, where?: Where): MuonError {
  if (isRenewal(error)) return error.at(where ?? {});
  const copy = new MuonError(error.status, error.detail, {
    id: error.id,
    code: error.code,
    notProcessed: true,
    ...(where === undefined ? {} : { where }),
  });
  return withReason(copy, errorReason(error));
}

function failure(status: Status, detail: string): MuonError {
  return new MuonError(status, detail, { id: "muon.wire" });
}
