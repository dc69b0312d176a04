/**
 * Errors as REST callers get them: Go Micro's format, as `{"id","code","detail","status"}`.
 *
 * @module
 */

import { shortDetails } from "../../runtime/base/model/declared_without_data.ts";
import {
  errorReason,
  MuonError,
  originOf,
  type Status,
  withOrigin,
} from "../../runtime/base/model/errors.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { redactForCaller } from "../../runtime/base/log/redact.ts";
import { httpStatusOf } from "../../runtime/transport/http_calls.ts";
import { writeJson } from "../../runtime/base/util/json.ts";

/** The `id` of the errors that the REST protocol itself creates. */
export const REST_ERROR_ID = "muon.rest";

/** The maximum length of an error's `details` as JSON, in characters. Longer details are not sent. */
const MAX_DETAILS_LENGTH = 262_144;
/** The maximum length of an error's text, in characters. The rest is not sent. */
const MAX_TEXT_LENGTH = 65_536;

/** A validation problem in one field of the input. */
interface Issue {
  readonly path: string;
  readonly message: string;
}

/**
 * Writes an error as JSON. Leaves out secrets, and details that are too large or that JSON
 * cannot carry.
 *
 * @example
 * ```ts
 * restErrorJson(new MuonError("not_found", "no user 42", { id: "users" }));
 * // {"id":"users","code":404,"detail":"no user 42","status":"not_found"}
 * ```
 */
export function restErrorJson(error: MuonError): string {
  const { details, ...rest } = error.toJSON();
  const code = tooLargeStatus(error) ?? rest.code;
  const text = redactForCaller(rest.detail);
  const detail = text.length > MAX_TEXT_LENGTH ? `${text.slice(0, MAX_TEXT_LENGTH)}…` : text;
  const jsonWithoutDetails = JSON.stringify({ ...rest, code, detail });
  if (details === undefined) return jsonWithoutDetails;
  try {
    const json = writeJson(details, LIMITS.maxDepth)!;
    if (json.length <= MAX_DETAILS_LENGTH) return `${jsonWithoutDetails.slice(0, -1)},"details":${json}}`;
    const notice = `its details were left out: they are longer than ${MAX_DETAILS_LENGTH} characters`;
    return JSON.stringify({ ...rest, code, detail: `${detail} (${notice})`, details: shortDetails(error) });
  } catch {
    return jsonWithoutDetails;
  }
}

/** Returns the error to send for a thrown value. The text of anything but a {@link MuonError} is hidden. */
export function errorForCaller(thrown: unknown): MuonError {
  return thrown instanceof MuonError
    ? thrown
    : new MuonError("internal", "internal error", { id: REST_ERROR_ID, cause: thrown });
}

/** Creates the error with which the REST protocol refuses a request. The error states that no handler ran. */
export function refusal(status: Status, detail: string): MuonError {
  return new MuonError(status, detail, { id: REST_ERROR_ID, notProcessed: true });
}

/** Creates the `invalid_argument` error for a request field that cannot be converted into the method's input. */
export function invalidFieldError(name: string, problem: string): MuonError {
  const path = name.slice(0, 200);
  return withOrigin(refusal("invalid_argument", `${path} ${problem}`), { issue: { path, message: problem } });
}

/**
 * Returns the invalid fields that an error reports, whether the error comes from schema validation or from
 * {@link invalidFieldError}.
 */
export function issuesOf(error: MuonError): readonly Issue[] {
  const schemaIssues = error.details?.find((detail) => detail?.type === "muon.Issues")?.value;
  if (Array.isArray(schemaIssues) && error.status === "invalid_argument") return schemaIssues;
  return [originOf(error).issue ?? []].flat();
}

/** Creates the 415 error for a body in an unsupported format. */
export function unsupportedMediaError(detail: string): MuonError {
  return new MuonError("invalid_argument", detail, { id: REST_ERROR_ID, code: 415, notProcessed: true });
}

/** Creates the error for a request with too many fields or items. */
export function fieldLimitError(limit: "maxFields" | "maxItems", maximum: number): MuonError {
  const countedThings = limit === "maxFields" ? "fields" : "items and fields";
  return refusal(
    "resource_exhausted",
    `the request has more than ${maximum} ${countedThings} (limit ${limit})`,
  );
}

/**
 * Returns the HTTP status of an error. Some faults of a request get HTTP's more specific statuses: 408, 413, 415 and
 * 431.
 */
export function restStatusOf(error: MuonError): number {
  const { id, code, answered } = error;
  if (id === REST_ERROR_ID && !answered && (code === 408 || code === 415)) return code;
  return tooLargeStatus(error) ?? httpStatusOf(error);
}

/**
 * Returns 431 if a request's headers are too large, 413 if its body is, and otherwise `undefined`. The usual status of
 * `resource_exhausted`, 429, would tell the client to try again.
 */
function tooLargeStatus(error: MuonError): 413 | 431 | undefined {
  const { id, status, answered, notProcessed } = error;
  if (status !== "resource_exhausted" || answered) return undefined;
  if (notProcessed && errorReason(error) === "metadata_too_large") return 431;
  return id === REST_ERROR_ID ? 413 : undefined;
}
