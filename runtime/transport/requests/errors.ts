/**
 * Converts errors to and from text, for transports that send errors as text.
 *
 * @module
 */

import { shortDetails } from "../../base/model/declared_without_data.ts";
import {
  errorReason,
  MuonError,
  type Status,
  STATUSES,
  withMetadata,
  withReceivedReason,
} from "../../base/model/errors.ts";
import { Metadata, type MetadataInit } from "../../base/model/metadata.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { readJson, writeJson } from "../../base/util/json.ts";
import { detailsFromJson, detailsToJson } from "../internal/error_fields.ts";

/** Maximum length of an error's message that is sent, in characters. */
const MAX_MESSAGE_LENGTH = 65_536;
/** Maximum length of an error's details that are sent, in characters of JSON. */
const MAX_DETAILS_LENGTH = 262_144;

/**
 * Writes an error as JSON, for `parseError` on the other side. Its stack and its cause are left out.
 *
 * @example
 * ```ts
 * stringifyError(new MuonError("not_found", "no user 42"));
 * // {"status":"not_found","detail":"no user 42","id":"muon","code":404}
 * ```
 */
export function stringifyError(thrown: unknown): string {
  const error = MuonError.from(thrown);
  const { status, id, code, details, header, trailer } = error;
  const detail = error.detail.length > MAX_MESSAGE_LENGTH
    ? `${error.detail.slice(0, MAX_MESSAGE_LENGTH)}…`
    : error.detail;
  const fields = {
    status,
    detail,
    id,
    code,
    ...(error.notProcessed ? { notProcessed: true } : {}),
    ...(header.size + trailer.size === 0 ? {} : { header, trailer }),
    muonReason: errorReason(error),
  };
  if (details === undefined) return JSON.stringify(fields);
  let omissionReason = `they are longer than ${MAX_DETAILS_LENGTH} characters`;
  try {
    const detailsJson = writeJson(detailsToJson(details), LIMITS.maxDepth)!;
    if (detailsJson.length <= MAX_DETAILS_LENGTH) {
      return `${JSON.stringify(fields).slice(0, -1)},"details":${detailsJson}}`;
    }
  } catch {
    omissionReason = "JSON cannot carry them";
  }
  return JSON.stringify({
    ...fields,
    detail: `${detail} (its details were left out: ${omissionReason})`,
    details: shortDetails(error),
  });
}

/**
 * Reads an error that `stringifyError` wrote. Other text becomes an error with the status `unknown`.
 *
 * @example
 * ```ts
 * parseError('{"status":"not_found","detail":"no user 42"}').code; // 404
 * ```
 */
export function parseError(text: string): MuonError {
  let fields: Readonly<Record<string, unknown>> = {};
  try {
    fields = Object(readJson(text));
  } catch {
    // The text does not come from `stringifyError`, so the code below uses it as the error's message.
  }
  const { status, detail, id, code, details, notProcessed } = fields;
  if (!(STATUSES as readonly unknown[]).includes(status)) {
    return new MuonError("unknown", text.slice(0, MAX_MESSAGE_LENGTH), {
      id: "muon.transport",
      answered: true,
    });
  }
  const error = new MuonError(status as Status, typeof detail === "string" ? detail : "", {
    answered: true,
    notProcessed: notProcessed === true,
    ...(typeof id === "string" ? { id } : {}),
    ...(Number.isSafeInteger(code) ? { code: code as number } : {}),
    ...(Array.isArray(details) ? { details: detailsFromJson(details) } : {}),
  });
  withReceivedReason(error, fields.muonReason);
  return withMetadata(error, { header: metadataOf(fields.header), trailer: metadataOf(fields.trailer) });
}

/** Parses the header or trailer of an error. Invalid metadata is ignored, so that the caller still gets the error. */
function metadataOf(field: unknown): Metadata {
  try {
    return Metadata.from(field as MetadataInit | undefined);
  } catch {
    return Metadata.EMPTY;
  }
}
