/**
 * Errors in Connect's format: JSON with `code`, `message` and `details`, and an HTTP status for each code.
 * Source: {@link https://connectrpc.com/docs/protocol#error-codes | Connect's error codes}.
 *
 * @module
 */

import type { Reading } from "../../util/body.ts";
import { isBytes, looseText, text, toBase64, utf8, withoutBom } from "../../util/bytes.ts";
import {
  codeOf,
  type ErrorDetail,
  MuonError,
  type MuonErrorOptions,
  type Status,
  STATUSES,
  textOf,
  type Where,
} from "../../model/errors.ts";
import { readJson, readRawJson, writeJson } from "../../util/json.ts";
import { LIMITS } from "../../model/policy.ts";
import { headTooLong } from "../metadata_limit.ts";

/** Limits for reading the body of an error. */
export const ERROR_BODY: Reading = { limit: 1_048_576, what: "output", id: "muon.http" };
/**
 * Most bytes of error details that are sent. Details that fit into muon.v1 fit here too, although base64 and `debug`
 * make them larger.
 */
const MAX_DETAILS = 262_144;
/** Most characters of an error message that are sent. */
const MAX_TEXT = 65_536;

const HTTP: Partial<Record<Status, number>> = {
  canceled: 499,
  invalid_argument: 400,
  deadline_exceeded: 504,
  not_found: 404,
  already_exists: 409,
  permission_denied: 403,
  resource_exhausted: 429,
  failed_precondition: 400,
  aborted: 409,
  out_of_range: 400,
  unimplemented: 501,
  unavailable: 503,
  unauthenticated: 401,
};

/** Meaning of an HTTP status without an error in the body, as proxies send it. */
const OF_HTTP: Readonly<Record<number, Status>> = {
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
 * Returns the HTTP status that Connect assigns to an error status.
 *
 * @example
 * ```ts
 * httpStatus("deadline_exceeded"); // 504
 * ```
 */
export function httpStatus(status: Status): number {
  return HTTP[status] ?? 500;
}

/**
 * Returns the HTTP status with which muon responds to an error; 500 if it is not a `MuonError`. Do not use `error.code`
 * for this: it is Go Micro's number, which differs for `deadline_exceeded`.
 *
 * @example
 * ```ts
 * app.onError((error) => new Response("no", { status: httpStatus(error) }));
 * httpStatus(new MuonError("deadline_exceeded", "too late")); // 504
 * ```
 */
export function httpStatusOf(error: unknown): number {
  if (!(error instanceof MuonError)) return 500;
  const { status, code } = error;
  return status === "unimplemented" && code === 404 ? 404 : httpStatus(status);
}

/** An error detail in Connect's format. */
export interface DetailBody {
  /** Name of its type. */
  readonly type: string;
  /** Base64 without padding: of the bytes, or of the value as JSON. */
  readonly value: string;
  /** The value itself, if it is not bytes. */
  readonly debug?: unknown;
}

/**
 * An error in Connect's format. The fields `id`, `number` and `notProcessed` are muon's own; other clients ignore them.
 *
 * Connect's details are protobuf messages. So a value of bytes is sent as an encoded message. For other values, `value`
 * has the same JSON as `debug`.
 */
export interface ErrorBody {
  /** Status of the error. */
  readonly code: Status;
  /** What went wrong, in words. */
  readonly message: string;
  /** Details that a program can read. */
  readonly details?: readonly DetailBody[];
  /** Who reported the error. */
  readonly id: string;
  /** Go Micro's number, if it differs from the one of the status. */
  readonly number?: number;
  /** Set if the handler certainly did not run. */
  readonly notProcessed?: true;
}

/** Converts an error to Connect's format. Leaves out details that are too large; the message then says so. */
export function errorBody(error: MuonError): ErrorBody {
  const { status, detail, id, code, notProcessed } = error;
  let message = detail.length > MAX_TEXT ? `${detail.slice(0, MAX_TEXT)}…` : detail;
  let details = error.details?.map(detailBody);
  const size = details === undefined ? 0 : utf8(JSON.stringify(details)).length;
  if (size > MAX_DETAILS) {
    details = undefined;
    message += ` (its details were left out: written they have ${size} bytes, more than ${MAX_DETAILS})`;
  }
  return {
    code: status,
    message,
    ...(details === undefined ? {} : { details }),
    id,
    ...(code === codeOf(status) ? {} : { number: code }),
    ...(notProcessed ? { notProcessed } : {}),
  };
}

function detailBody({ type, value }: ErrorDetail): DetailBody {
  if (isBytes(value)) return { type, value: unpadded(value) };
  let json: string;
  try {
    json = writeJson(value, LIMITS.maxDepth) ?? "null";
  } catch {
    // Send a value that JSON cannot write as text, so that the error itself is not lost.
    json = JSON.stringify(textOf(value));
  }
  return { type, value: unpadded(utf8(json)), debug: readRawJson(json) };
}

function unpadded(bytes: Uint8Array): string {
  return toBase64(bytes).replace(/=+$/, "");
}

/**
 * Reads the error from the body of a failed response.
 *
 * @param http HTTP status of the response.
 * @param where What was called.
 */
export function errorOfBody(body: Uint8Array, http: number, where: Where): MuonError {
  let parsed: unknown;
  try {
    parsed = readJson(text(withoutBom(body)));
  } catch {
    // Not JSON: text from a proxy.
  }
  const known = errorOf(parsed, where);
  if (known !== undefined) return known;
  if (http === 431) return headTooLong({ id: "muon.http" }).at(where);
  const said = looseText(body.subarray(0, 500)).trim();
  return new MuonError(
    OF_HTTP[http] ?? "unknown",
    `the server responded with HTTP ${http}${said === "" ? "" : `: ${said}`}`,
    // With 404, there is no endpoint at the path, so no handler ran.
    { id: "muon.http", where, notProcessed: http === 404, ...(http === 404 ? { code: 404 } : {}) },
  );
}

/**
 * Reads an error from a parsed body, in the format of Connect or of muon's host. Returns `undefined` if it is neither.
 */
export function errorOf(parsed: unknown, where: Where): MuonError | undefined {
  if (typeof parsed !== "object" || parsed === null) return undefined;
  const { code, status, message, detail, details, id, number, notProcessed } = parsed as Record<
    string,
    unknown
  >;
  const options: MuonErrorOptions = { id: typeof id === "string" ? id : "muon.http", where, answered: true };
  if (isStatus(code)) {
    const read = Array.isArray(details) ? details.map(detailOf).filter((one) => one !== undefined) : [];
    return new MuonError(code, typeof message === "string" ? message : "", {
      ...options,
      notProcessed: notProcessed === true,
      ...(typeof number === "number" ? { code: number } : {}),
      ...(read.length === 0 ? {} : { details: read }),
    });
  }
  if (isStatus(status) && typeof detail === "string") {
    // muon's host responds like this if it passed the request to no protocol: it is stopping, or the path is not
    // served.
    if (id === "muon.host" && status === "not_found") {
      return new MuonError("unimplemented", detail, { ...options, code: 404, notProcessed: true });
    }
    return new MuonError(status, detail, {
      ...options,
      notProcessed: id === "muon.host" && status === "unavailable",
    });
  }
  return undefined;
}

function detailOf(detail: unknown): ErrorDetail | undefined {
  if (typeof detail !== "object" || detail === null) return undefined;
  const { type, value, debug } = detail as { type?: unknown; value?: unknown; debug?: unknown };
  if (typeof type !== "string") return undefined;
  // Without `debug`, the value is a protobuf message in base64.
  return { type, value: debug === undefined ? value : debug };
}

function isStatus(value: unknown): value is Status {
  return typeof value === "string" && (STATUSES as readonly string[]).includes(value);
}
