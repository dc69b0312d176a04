/**
 * Parts of errors that several protocols write in the same way.
 *
 * @module
 */

import type { ErrorReason } from "../../base/model/error_reason.ts";
import {
  codeOf,
  type ErrorDetail,
  type MuonError,
  type MuonErrorOptions,
  type Status,
  textOf,
} from "../../base/model/errors.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { fromBase64, isBytes, toBase64 } from "../../base/util/bytes.ts";
import { writeJson } from "../../base/util/json.ts";

/** Name of the metadata entry that carries the fields of a muon error that Connect and gRPC do not have. */
export const MUON_ERROR = "muon-error";

/** Maximum number of characters of an error's id that are sent. */
export const MAX_ID = 256;

/**
 * The status for each HTTP status code. Source:
 * {@link https://github.com/grpc/grpc/blob/master/doc/http-grpc-status-mapping.md | gRPC's mapping}.
 */
const STATUS_OF_HTTP: Readonly<Record<number, Status>> = {
  400: "internal",
  401: "unauthenticated",
  403: "permission_denied",
  404: "unimplemented",
  429: "unavailable",
  502: "unavailable",
  503: "unavailable",
  504: "unavailable",
};

/**
 * Returns the status for an HTTP response that carries no error in the protocol's format, such as a response from a
 * proxy.
 */
export function statusOfHttp(httpStatus: number): Status {
  return STATUS_OF_HTTP[httpStatus] ?? "unknown";
}

/**
 * Returns the value of {@link MUON_ERROR}, a query string such as `id=greeter&code=404&notProcessed=true`.
 *
 * @param reason The reason of the error, if the caller is a client of muon.
 */
export function writeErrorFields(
  { status, id, code, notProcessed }: MuonError,
  reason?: ErrorReason,
): string {
  const fields = new URLSearchParams({ id: id.slice(0, MAX_ID) });
  if (code !== codeOf(status)) fields.set("code", String(code));
  if (notProcessed) fields.set("notProcessed", "true");
  if (reason !== undefined) fields.set("reason", reason);
  return fields.toString();
}

/** Parses the value of {@link MUON_ERROR}. Fields that are missing from the value are left out of the result. */
export function readErrorFields(value: string | null | undefined): MuonErrorOptions {
  const fields = new URLSearchParams(value ?? "");
  const id = fields.get("id");
  const code = Number(fields.get("code") ?? NaN);
  return {
    ...(id === null ? {} : { id }),
    ...(Number.isFinite(code) ? { code } : {}),
    ...(fields.get("notProcessed") === "true" ? { notProcessed: true } : {}),
  };
}

/**
 * Returns the value of an error detail as JSON. A value that JSON cannot represent is converted to a string, so that
 * the error is not lost.
 */
export function detailJson(value: unknown): string {
  try {
    return writeJson(value, LIMITS.maxDepth) ?? "null";
  } catch {
    return JSON.stringify(textOf(value));
  }
}

/** Prepares details for JSON. A value of bytes becomes base64, and its detail gets `binary: true`. */
export function detailsToJson(details: readonly ErrorDetail[]): unknown[] {
  return details.map((detail) =>
    isBytes(detail?.value) ? { type: detail.type, value: toBase64(detail.value), binary: true } : detail
  );
}

/** Reads what {@link detailsToJson} returns. Leaves out entries that have no type. */
export function detailsFromJson(details: readonly unknown[]): ErrorDetail[] {
  return details.flatMap((detail): ErrorDetail | ErrorDetail[] => {
    const { type, value, binary }: Record<string, unknown> = Object(detail);
    if (typeof type !== "string") return [];
    try {
      return { type, value: binary === true && typeof value === "string" ? fromBase64(value) : value };
    } catch {
      return { type, value };
    }
  });
}
