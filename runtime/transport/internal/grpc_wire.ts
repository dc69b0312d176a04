/**
 * What gRPC and gRPC-Web share: content types, timeouts, metadata, and the status at the end of a call.
 * Source: {@link https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md | gRPC over HTTP2}.
 *
 * @module
 */

import { shortDetails } from "../../base/model/declared_without_data.ts";
import type { ErrorReason } from "../../base/model/error_reason.ts";
import {
  type ErrorDetail,
  MuonError,
  STATUSES,
  type Where,
  withReceivedReason,
} from "../../base/model/errors.ts";
import { isKey, isValue, Metadata } from "../../base/model/metadata.ts";
import {
  concat,
  EMPTY,
  fromBase64,
  fromHex,
  isBytes,
  looseText,
  text,
  toUnpaddedBase64,
  utf8,
} from "../../base/util/bytes.ts";
import { readJson } from "../../base/util/json.ts";
import { bytesField, fieldsOf } from "../../base/util/protobuf_fields.ts";
import { detailJson, MUON_ERROR, readErrorFields, writeErrorFields } from "./error_fields.ts";
import { codecName, contentTypeOfCodec, decodeValue, encodeValue } from "./header_values.ts";

/** Headers or trailers: alternating names, in lower case, and values. */
export type HeaderFields = readonly string[];

const ERROR_ID = "muon.grpc";

/**
 * Parses a `content-type` header. Returns `undefined` if it is not a content type of gRPC or gRPC-Web.
 *
 * @example
 * ```ts
 * parseContentType("application/grpc"); // { contentType: "application/protobuf", web: false }
 * ```
 */
export function parseContentType(
  header: string,
): { readonly contentType: string; readonly web: boolean } | undefined {
  const match = /^application\/grpc(-web)?(?:\+([a-z0-9._-]+))?\s*(?:;|$)/.exec(header.toLowerCase());
  if (match === null) return undefined;
  return { contentType: contentTypeOfCodec(match[2] ?? "proto"), web: match[1] !== undefined };
}

/** Returns gRPC's `content-type` for messages of a content type, or `undefined` if gRPC has none. */
export function formatContentType(contentType: string): string | undefined {
  const name = codecName(contentType);
  return name === undefined ? undefined : `application/grpc+${name}`;
}

/** The length of each unit of `grpc-timeout`, in ms. */
const TIMEOUT_UNITS: Readonly<Record<string, number>> = {
  n: 1e-6,
  u: 1e-3,
  m: 1,
  S: 1_000,
  M: 60_000,
  H: 3_600_000,
};
const MAX_TIMEOUT_VALUE = 99_999_999;

/**
 * Parses a `grpc-timeout` header. Returns whole ms, at least 1.
 *
 * @throws {MuonError} `invalid_argument` if it is malformed.
 */
export function parseTimeout(header: string): number {
  const match = /^(\d{1,8})([HMSmun])$/.exec(header);
  if (match !== null) return Math.max(1, Math.round(Number(match[1]) * TIMEOUT_UNITS[match[2]!]!));
  throw new MuonError(
    "invalid_argument",
    `grpc-timeout must be at most eight digits and a unit, such as 500m: current value is ${
      JSON.stringify(header.slice(0, 40))
    }`,
    { id: ERROR_ID, notProcessed: true },
  );
}

/** Returns the `grpc-timeout` header for a timeout in ms. */
export function formatTimeout(ms: number): string {
  for (const unit of "mSMH") {
    const value = Math.ceil(ms / TIMEOUT_UNITS[unit]!);
    if (value <= MAX_TIMEOUT_VALUE) return `${value}${unit}`;
  }
  return `${MAX_TIMEOUT_VALUE}H`;
}

const RESERVED_HEADERS: ReadonlySet<string> = new Set([
  "accept-encoding",
  "connection",
  "content-encoding",
  "content-length",
  "content-type",
  "date",
  "host",
  "keep-alive",
  "muon-input",
  "muon-output",
  "muon-timeout",
  "muon-trace",
  "proxy-connection",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade",
  "user-agent",
  MUON_ERROR,
]);

/** Whether HTTP/2 or gRPC uses a header itself, so that it is not metadata. */
export function isReserved(name: string): boolean {
  return name.startsWith(":") || name.startsWith("grpc-") || RESERVED_HEADERS.has(name);
}

/** Returns the first value of a header. */
export function fieldValue(fields: HeaderFields, name: string): string | undefined {
  for (let i = 0; i < fields.length; i += 2) if (fields[i] === name) return fields[i + 1];
  return undefined;
}

/** Returns the metadata in headers or trailers. The values of a repeated name are joined by `, `. */
export function readMetadata(fields: HeaderFields): Metadata {
  let entries: Map<string, string> | undefined;
  for (let i = 0; i < fields.length; i += 2) {
    const name = fields[i]!;
    if (isReserved(name) || !isKey(name) || !isValue(fields[i + 1]!)) continue;
    const value = decodeValue(fields[i + 1]!);
    const previousValue = (entries ??= new Map()).get(name);
    entries.set(name, previousValue === undefined ? value : `${previousValue}, ${value}`);
  }
  return entries === undefined ? Metadata.EMPTY : Metadata.trusted(entries);
}

/** Returns an error if metadata has a key that gRPC cannot carry. */
export function reservedKeyError(metadata: Metadata, notProcessed: boolean): MuonError | undefined {
  for (const [key] of metadata) {
    if (!isReserved(key)) continue;
    return new MuonError(
      notProcessed ? "invalid_argument" : "internal",
      `metadata "${key}" cannot be sent over gRPC, which reserves that header: rename it`,
      { id: ERROR_ID, notProcessed },
    );
  }
  return undefined;
}

/** Returns metadata as headers or trailers. Check it with {@link reservedKeyError} first. */
export function metadataFields(metadata: Metadata): string[] {
  const fields: string[] = [];
  for (const [key, value] of metadata) {
    // Send each binary value as a separate header, because grpc-go cannot decode several binary values in one header.
    const values = key.endsWith("-bin") ? value.split(/, ?/) : [value];
    for (const singleValue of values) fields.push(key, encodeValue(singleValue));
  }
  return fields;
}

/**
 * Percent-encodes a text for `grpc-message`. A space at either end is encoded too, because HTTP/2 does not allow it in
 * a value.
 */
export function encodeMessage(message: string): string {
  return message.toWellFormed().replace(/[^\x20-\x24\x26-\x7e]+|^ | $/g, encodeURIComponent);
}

/** Decodes `grpc-message`. Invalid escapes stay as they are. */
export function decodeMessage(message: string): string {
  return message.replace(
    /(?:%[0-9a-f]{2})+/gi,
    (escapes) => looseText(fromHex(escapes.replaceAll("%", ""))),
  );
}

const OK_TRAILERS: HeaderFields = Object.freeze(["grpc-status", "0"]);
const DETAILS_HEADER = "grpc-status-details-bin";

/**
 * Returns the trailers that end a call: its status, and for an error its message and details.
 *
 * @param error The error; `undefined` if the call succeeded.
 * @param limit Maximum number of characters of message and details together. The message is truncated at half of this.
 *   Details that do not fit are left out, and the message says so.
 * @param reason The reason of the error, if the caller is a client of muon.
 */
export function statusFields(
  error: MuonError | undefined,
  limit: number,
  reason?: ErrorReason,
): HeaderFields {
  if (error === undefined) return OK_TRAILERS;
  const code = STATUSES.indexOf(error.status) + 1;
  let message = error.detail;
  for (
    let keptLength = limit >> 1;
    keptLength > 0 && encodeMessage(message).length > limit / 2;
    keptLength >>= 1
  ) {
    message = `${message.slice(0, keptLength - 1)}…`;
  }
  const fields = ["grpc-status", String(code), MUON_ERROR, writeErrorFields(error, reason)];
  if (error.details !== undefined && error.details.length > 0) {
    const details = toUnpaddedBase64(writeStatus(code, message, error.details));
    if (details.length + encodeMessage(message).length <= limit) fields.push(DETAILS_HEADER, details);
    else {
      message += ` (its details were left out: they have ${details.length} bytes, too many for a trailer)`;
      const shortenedDetails = shortDetails(error);
      const encodedShortDetails = shortenedDetails &&
        toUnpaddedBase64(writeStatus(code, message, shortenedDetails));
      if (
        encodedShortDetails !== undefined &&
        encodedShortDetails.length + encodeMessage(message).length <= limit
      ) {
        fields.push(DETAILS_HEADER, encodedShortDetails);
      }
    }
  }
  if (message !== "") fields.push("grpc-message", encodeMessage(message));
  return fields;
}

/** Returns the error that the trailers of a call report; `undefined` if the call succeeded. Never throws. */
export function readStatus(trailers: HeaderFields, where: Where): MuonError | undefined {
  const code = fieldValue(trailers, "grpc-status");
  if (code === "0") return undefined;
  if (code === undefined) {
    return new MuonError("unknown", "the response ended without grpc-status", { id: ERROR_ID, where });
  }
  let message = decodeMessage(fieldValue(trailers, "grpc-message") ?? "");
  let details: readonly ErrorDetail[] = [];
  try {
    details = readDetails(fromBase64(fieldValue(trailers, DETAILS_HEADER) ?? ""));
  } catch {
    message += ` (its details were left out: ${DETAILS_HEADER} is malformed)`;
  }
  const fields = fieldValue(trailers, MUON_ERROR);
  const error = new MuonError(STATUSES[Number(code) - 1] ?? "unknown", message, {
    id: ERROR_ID,
    where,
    answered: true,
    ...readErrorFields(fields),
    ...(details.length === 0 ? {} : { details }),
  });
  return withReceivedReason(error, new URLSearchParams(fields).get("reason"));
}

// The protobuf tags (field number << 3 | wire type) of google.rpc.Status and google.protobuf.Any.
const STATUS_CODE_TAG = 1 << 3;
const STATUS_MESSAGE_TAG = 2 << 3 | 2;
const STATUS_DETAIL_TAG = 3 << 3 | 2;
const ANY_TYPE_TAG = 1 << 3 | 2;
const ANY_VALUE_TAG = 2 << 3 | 2;
const PROTOBUF_TYPE_URL_PREFIX = "type.googleapis.com/";
/** Start of the type URL of a detail whose value is JSON instead of a protobuf message. */
const JSON_TYPE_URL_PREFIX = "muon.json/";

function writeStatus(code: number, message: string, details: readonly ErrorDetail[]): Uint8Array {
  return concat([
    Uint8Array.of(STATUS_CODE_TAG, code),
    bytesField(STATUS_MESSAGE_TAG, utf8(message)),
    ...details.map(({ type, value }) => {
      const [prefix, bytes] = isBytes(value)
        ? [PROTOBUF_TYPE_URL_PREFIX, value]
        : [JSON_TYPE_URL_PREFIX, utf8(detailJson(value))];
      const anyMessage = concat([
        bytesField(ANY_TYPE_TAG, utf8(prefix + type)),
        bytesField(ANY_VALUE_TAG, bytes),
      ]);
      return bytesField(STATUS_DETAIL_TAG, anyMessage);
    }),
  ]);
}

function readDetails(status: Uint8Array): ErrorDetail[] {
  return [...fieldsOf(status, "the status")].filter(([key]) => key === STATUS_DETAIL_TAG).map(
    ([, detail]) => {
      const anyFieldsByTag = new Map(fieldsOf(detail, "a detail"));
      const url = text(anyFieldsByTag.get(ANY_TYPE_TAG) ?? EMPTY);
      const value = anyFieldsByTag.get(ANY_VALUE_TAG) ?? EMPTY;
      return url.startsWith(JSON_TYPE_URL_PREFIX)
        ? { type: url.slice(JSON_TYPE_URL_PREFIX.length), value: readJson(text(value)) }
        : { type: url.slice(url.lastIndexOf("/") + 1), value };
    },
  );
}
