/**
 * Errors as REST callers get them: Go Micro's format, as `{"id","code","detail","status"}`.
 *
 * @module
 */

import { shortDetails } from "../model/declared_without_data.ts";
import { errorReason, MuonError, type Status } from "../model/errors.ts";
import { LIMITS } from "../model/policy.ts";
import { redactForCaller } from "../system/redact.ts";
import { httpStatusOf } from "../transport/http/errors.ts";
import { writeJson } from "../util/json.ts";

/** Id of the errors of this protocol. */
export const ID = "muon.rest";

/** Most characters of the details of an error that are sent. */
const MAX_DETAILS = 262_144;
/** Most characters of an error's text that are sent. */
const MAX_TEXT = 65_536;

/** What is wrong with one field. */
interface Issue {
  readonly path: string;
  readonly message: string;
}

const WRONG_FIELDS = new WeakMap<MuonError, Issue>();

/**
 * Writes an error as JSON. Leaves out secrets, and details that are too large or that JSON
 * cannot carry.
 *
 * @example
 * ```ts
 * errorText(new MuonError("not_found", "no user 42", { id: "users" }));
 * // {"id":"users","code":404,"detail":"no user 42","status":"not_found"}
 * ```
 */
export function errorText(error: MuonError): string {
  const { details, ...rest } = error.toJSON();
  const code = tooLargeStatus(error) ?? rest.code;
  const detail = redactForCaller(rest.detail).slice(0, MAX_TEXT);
  const head = JSON.stringify({ ...rest, code, detail });
  if (details === undefined) return head;
  try {
    const text = writeJson(details, LIMITS.maxDepth)!;
    if (text.length <= MAX_DETAILS) return `${head.slice(0, -1)},"details":${text}}`;
    const note = `its details were left out: they are longer than ${MAX_DETAILS} characters`;
    return JSON.stringify({ ...rest, code, detail: `${detail} (${note})`, details: shortDetails(error) });
  } catch {
    return head;
  }
}

/** Creates an error of this protocol. No handler ran. */
export function refusal(status: Status, detail: string): MuonError {
  return new MuonError(status, detail, { id: ID, notProcessed: true });
}

/** Creates the error for a field that cannot arrive. */
export function wrongField(name: string, problem: string): MuonError {
  const path = name.slice(0, 200);
  const error = refusal("invalid_argument", `${path} ${problem}`);
  WRONG_FIELDS.set(error, { path, message: problem });
  return error;
}

/** Returns what is wrong with the input of a request, whether a schema has found it, or {@link wrongField}. */
export function issuesOf(error: MuonError): readonly Issue[] {
  const ofSchema = error.details?.find((detail) => detail?.type === "muon.Issues")?.value;
  if (Array.isArray(ofSchema) && error.status === "invalid_argument") return ofSchema;
  return [WRONG_FIELDS.get(error) ?? []].flat();
}

/** Creates the error for a body in a format that is not read. */
export function unsupported(detail: string): MuonError {
  return new MuonError("invalid_argument", detail, { id: ID, code: 415, notProcessed: true });
}

/** Creates the error for a request with too many fields or items. */
export function overLimit(limit: "maxFields" | "maxItems", most: number): MuonError {
  const what = limit === "maxFields" ? "fields" : "items and fields";
  return refusal("resource_exhausted", `the request has more than ${most} ${what} (limit ${limit})`);
}

/** Returns the HTTP status of an error. HTTP has statuses of its own for what is wrong with a request. */
export function statusOf(error: MuonError): number {
  const { id, code, answered } = error;
  if (id === ID && !answered && (code === 408 || code === 415)) return code;
  return tooLargeStatus(error) ?? httpStatusOf(error);
}

/** Returns the status for a request whose headers or body are too large. 429 would tell the client to try again. */
function tooLargeStatus(error: MuonError): 413 | 431 | undefined {
  const { id, status, answered, notProcessed } = error;
  if (status !== "resource_exhausted" || answered) return undefined;
  if (notProcessed && errorReason(error) === "metadata_too_large") return 431;
  return id === ID ? 413 : undefined;
}
