/**
 * Errors as Go Micro sends them: JSON or plain text in the header `Micro-Error`.
 * Source: go-micro `errors/errors.go`, `server/rpc_router.go`.
 *
 * @module
 */

import { shortDetails } from "../../../runtime/base/model/declared_without_data.ts";
import {
  MuonError,
  type MuonErrorOptions,
  type Status,
  STATUSES,
  statusOf,
} from "../../../runtime/base/model/errors.ts";
import { readJson, writeJson } from "../../../runtime/base/util/json.ts";
import { detailsFromJson, detailsToJson } from "../../../runtime/transport/driver.ts";
import { LIMITS } from "../../../runtime/base/model/policy.ts";
import { isObject } from "../../../runtime/base/model/record/record.ts";

/**
 * Most characters of an error in a header. It is sent in two headers, and many clients read at most 16 KiB of headers.
 */
export const LONGEST = 6_000;
/** Plain text with which Go Micro's router refuses unknown services and methods. No handler ran. */
const NOT_FOUND = /^rpc: (can't find (service|method)|service\/(endpoint|method) request ill-formed)/;

/**
 * Formats an error for the header `Micro-Error`: as Go Micro's JSON, in ASCII, which every proxy passes on unchanged.
 * If it is too long, the details are left out and the text says so. If it is still too long, the text is cut.
 *
 * @param longest Most characters, for an error that is sent in a body.
 */
export function writeError(error: MuonError, longest: number = LONGEST): string {
  const { id, code, status } = error;
  let { detail } = error;
  let written: string | undefined;
  try {
    written = ascii({ ...error.toJSON(), details: error.details && detailsToJson(error.details) });
  } catch {
    // A detail that JSON cannot write.
  }
  if (written === undefined || written.length > longest) {
    const place = longest === LONGEST ? "a header" : "the response";
    if (error.details !== undefined) detail += ` (its details were left out: ${place} does not hold them)`;
    written = ascii({ id, code, detail, status, details: shortDetails(error) });
  }
  for (let keep = longest; written.length > longest && keep > 10; keep = keep >> 1) {
    written = ascii({ id: id.slice(0, 200), code, detail: `${detail.slice(0, keep)}…`, status });
  }
  return written;
}

function ascii(value: unknown): string {
  return writeJson(value, LIMITS.maxDepth)!.replace(
    /[\u007f-\uffff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/**
 * Reads the error from a `Micro-Error` header. Plain text is an ordinary Go error, with status `internal` and code 500.
 *
 * @param written Text of the header.
 * @param options Options of the error, such as where it happened.
 */
export function readError(written: string, options: MuonErrorOptions): MuonError {
  const parsed = parse(written);
  if (parsed === undefined) {
    return NOT_FOUND.test(written)
      ? new MuonError("unimplemented", written, { ...options, code: 404, notProcessed: true })
      : new MuonError("internal", written, options);
  }
  const { id, detail, details } = parsed;
  // Several errors at once: the first one decides the status.
  const errors = Array.isArray(parsed.errors) ? parsed.errors.filter(isObject) : [];
  const code = codeIn(parsed) ?? codeIn(errors[0]);
  const own = STATUSES.includes(parsed.status as Status);
  const status = own ? parsed.status as Status : statusOf(code ?? 500);
  const said = typeof detail === "string" ? detail : errors.map((one) => String(one.detail)).join("; ");
  // muon's server uses this id for calls that it refuses before they run.
  const notProcessed = own && id === "muon.server";
  // If an error of Go Micro has no text, show its whole JSON. For muon's errors, the status says enough.
  return new MuonError(status, said === "" && !own ? written : said, {
    ...options,
    ...(notProcessed ? { notProcessed } : {}),
    ...(code === undefined ? {} : { code }),
    ...(typeof id === "string" && id !== "" ? { id } : {}),
    ...(Array.isArray(details) ? { details: detailsFromJson(details) } : {}),
  });
}

function parse(written: string): Record<string, unknown> | undefined {
  if (!written.startsWith("{")) return undefined;
  try {
    const parsed = readJson(written);
    if (isObject(parsed) && (typeof parsed.detail === "string" || Array.isArray(parsed.errors))) {
      return parsed;
    }
    return isObject(parsed) && codeIn(parsed) !== undefined ? parsed : undefined;
  } catch {
    return undefined;
  }
}

function codeIn(value: Record<string, unknown> | undefined): number | undefined {
  const code = value?.code;
  return typeof code === "number" && Number.isInteger(code) && code > 0 ? code : undefined;
}
