/**
 * Errors in Connect's format: JSON with `code`, `message` and `details`, and an HTTP status for each code.
 * Source: {@link https://connectrpc.com/docs/protocol#error-codes | Connect's error codes}.
 *
 * @module
 */

import { shortDetails } from "../../base/model/declared_without_data.ts";
import type { Reading } from "../../base/http/body.ts";
import {
  documentText,
  fromBase64,
  isBytes,
  looseText,
  toUnpaddedBase64,
  utf8,
} from "../../base/util/bytes.ts";
import type { ErrorReason } from "../../base/model/error_reason.ts";
import {
  codeOf,
  type ErrorDetail,
  errorReason,
  MuonError,
  type MuonErrorOptions,
  type Status,
  STATUSES,
  type Where,
  withReason,
  withReceivedReason,
} from "../../base/model/errors.ts";
import { readJson, readRawJson } from "../../base/util/json.ts";
import { detailJson, MAX_ID, MUON_ERROR, readErrorFields, statusOfHttp } from "../internal/error_fields.ts";
import { asMessage, asPartialMessage } from "../internal/protobuf_details.ts";

/** Limits for reading the body of an error. */
export const ERROR_BODY: Reading = { limit: 1_048_576, what: "output", id: "muon.http" };
/**
 * Most bytes of error details that are sent. Details that fit into muon.v1 fit here too, although base64 and `debug`
 * make them larger.
 */
export const MAX_DETAILS = 262_144;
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

/**
 * HTTP statuses for requests that are not calls of the protocol. As Connect specifies, their body is not an error in
 * JSON. The values are what muon's servers mean by them.
 */
export const PLAIN_TEXT_ERRORS: ReadonlyMap<number, Status> = new Map([[405, "unimplemented"], [
  415,
  "invalid_argument",
]]);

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
 * An error in Connect's format. For Connect's clients it must have no other fields: muon's own are sent as the metadata
 * `muon-error`.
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
}

/** Converts an error to Connect's format. Leaves out details that are too large; the message then says so. */
export function errorBody(error: MuonError, writeDetail: typeof detailBody = detailBody): ErrorBody {
  const { status, detail } = error;
  let message = detail.length > MAX_TEXT ? `${detail.slice(0, MAX_TEXT)}…` : detail;
  let details = error.details?.map(writeDetail);
  const size = details === undefined ? 0 : sizeOf(details);
  if (size > MAX_DETAILS) {
    details = shortDetails(error)?.map(detailBody);
    message += ` (its details were left out: written they have ${size} bytes, more than ${MAX_DETAILS})`;
  }
  return { code: status, message, ...(details === undefined ? {} : { details }) };
}

/** Writes an error as Connect's JSON. */
export function errorJson(error: MuonError): string {
  return JSON.stringify(errorBody(error));
}

/**
 * As {@link errorJson}, for Connect's libraries: a detail that names a protobuf type has that message as its `value`. If it has
 * become a `Struct`, it is repeated after all details under its own type, by which clients look for its `debug`.
 */
export function errorJsonForConnect(error: MuonError): string {
  const repeats: DetailBody[] = [];
  const body = errorBody(error, (detail) => {
    const written = detailBody(detail);
    const message = asMessage(detail);
    if (message === detail) return written;
    const { type, debug } = written;
    if (message.type === type) return { ...detailBody(message), debug };
    const partial = asPartialMessage(detail);
    repeats.push(partial === detail ? written : { ...detailBody(partial), debug });
    return { ...detailBody(message), debug: { type, value: debug } };
  });
  const areDetailsLeftOut = body.details?.length !== error.details?.length;
  if (repeats.length === 0 || areDetailsLeftOut) return JSON.stringify(body);
  const details = [...body.details!, ...repeats];
  return JSON.stringify(sizeOf(details) > MAX_DETAILS ? body : { ...body, details });
}

/** As {@link errorJsonWithFields}, with the reason of the error. */
export function errorJsonForMuon(error: MuonError): string {
  return errorJsonWithFields(error, errorReason(error));
}

/** As {@link errorJson}, with the fields of `muon-error` in the body, where earlier clients of muon read them. */
export function errorJsonWithFields(error: MuonError, muonReason?: ErrorReason): string {
  const { status, id, code, notProcessed } = error;
  return JSON.stringify({
    ...errorBody(error),
    id: id.slice(0, MAX_ID),
    ...(code === codeOf(status) ? {} : { number: code }),
    ...(notProcessed ? { notRun: true } : {}),
    muonReason,
  });
}

/** Reads muon's fields of an error from the value of `muon-error`, or else from the body. */
export function errorFieldsOf(value: string | null | undefined, body: unknown): MuonErrorOptions {
  if (typeof value === "string") return readErrorFields(value);
  const { code, id, number, notRun }: Record<string, unknown> = Object(body);
  if (!isStatus(code) || typeof id !== "string") return {};
  return { id, notProcessed: notRun === true, ...(typeof number === "number" ? { code: number } : {}) };
}

function detailBody({ type, value }: ErrorDetail): DetailBody {
  if (isBytes(value)) return { type, value: toUnpaddedBase64(value) };
  const json = detailJson(value);
  return { type, value: toUnpaddedBase64(utf8(json)), debug: readRawJson(json) };
}

function sizeOf(details: readonly DetailBody[]): number {
  return utf8(JSON.stringify(details)).length;
}

/**
 * Reads the error from the body of a failed response.
 *
 * @param response Its HTTP status and headers, and whether it comes from a program behind `muon sidecar`.
 * @param where What was called.
 */
export function errorOfBody(
  body: Uint8Array,
  { status: http, headers, hasSidecar }: Pick<Response, "status" | "headers"> & {
    readonly hasSidecar?: boolean;
  },
  where: Where,
): MuonError {
  const parsed = jsonIn(body);
  const options = { id: "muon.http", ...errorFieldsOf(headers.get(MUON_ERROR), parsed), where };
  const own = headers.has(MUON_ERROR) ? PLAIN_TEXT_ERRORS.get(http) : undefined;
  if (own !== undefined) return new MuonError(own, looseText(body).trim(), { ...options, answered: true });
  const known = errorOfHost(parsed, where) ??
    (isStatus(Object(parsed).code) ? errorOf(parsed, "unknown", options) : undefined);
  if (known !== undefined) return known;
  const said = looseText(body.subarray(0, 500)).trim();
  const foreign = (status: Status, facts: MuonErrorOptions): MuonError =>
    errorOf(parsed, status, facts) ??
      new MuonError(status, `the server responded with HTTP ${http}${said === "" ? "" : `: ${said}`}`, facts);
  if (http === 404 && hasSidecar) {
    return withReason(foreign("not_found", { ...options, answered: true }), "plain_not_found");
  }
  // A proxy or another program responded. With 404, there is no endpoint at the path, so no handler ran.
  const noEndpoint = http === 404 ? { code: 404, notProcessed: true } : {};
  return foreign(statusOfHttp(http), { ...options, answered: false, ...noEndpoint });
}

/**
 * Reads an error in Connect's format. Returns `undefined` if it has neither a code nor a message.
 *
 * @param fallback The status if the code is missing or unknown.
 */
export function errorOf(parsed: unknown, fallback: Status, options: MuonErrorOptions): MuonError | undefined {
  const { code, message, details, muonReason }: Record<string, unknown> = Object(parsed);
  if (!isStatus(code) && typeof message !== "string") return undefined;
  const read = Array.isArray(details) ? details.map(detailOf).filter((one) => one !== undefined) : [];
  const error = new MuonError(isStatus(code) ? code : fallback, typeof message === "string" ? message : "", {
    id: "muon.http",
    answered: true,
    ...options,
    ...(read.length === 0 ? {} : { details: read }),
  });
  return withReceivedReason(error, muonReason);
}

/** Reads Go Micro's format. muon's host uses it if it is stopping, or no protocol serves the path. */
function errorOfHost(parsed: unknown, where: Where): MuonError | undefined {
  const { status, detail, id }: Record<string, unknown> = Object(parsed);
  if (!isStatus(status) || typeof detail !== "string") return undefined;
  const options = { id: typeof id === "string" ? id : "muon.http", where, answered: true };
  if (id === "muon.host" && status === "not_found") {
    return new MuonError("unimplemented", detail, { ...options, code: 404, notProcessed: true });
  }
  const stops = id === "muon.host" && status === "unavailable";
  const error = new MuonError(status, detail, { ...options, notProcessed: stops });
  return withReason(error, stops ? "stopping" : undefined);
}

/** Returns a detail with the bytes of its protobuf message, or with its value if muon sent JSON. */
function detailOf(detail: unknown): ErrorDetail | undefined {
  const { type, value = "", debug }: Record<string, unknown> = Object(detail);
  if (typeof type !== "string" || typeof value !== "string") return undefined;
  let bytes: Uint8Array;
  try {
    bytes = fromBase64(value);
  } catch {
    return { type, value: debug ?? value };
  }
  const isJson = debug !== undefined && detailJson(jsonIn(bytes)) === detailJson(debug);
  return { type, value: isJson ? debug : bytes };
}

/** Returns `undefined` if the bytes are not JSON. */
function jsonIn(bytes: Uint8Array): unknown {
  try {
    return readJson(documentText(bytes));
  } catch {
    return undefined;
  }
}

function isStatus(value: unknown): value is Status {
  return typeof value === "string" && (STATUSES as readonly string[]).includes(value);
}

/** Returns the error for a call that no handler has got. */
export function unprocessed(status: Status, detail: string): MuonError {
  return new MuonError(status, detail, { id: "muon.http", notProcessed: true });
}
