/**
 * Reads and decodes the body of a request to a REST endpoint: JSON, or a form.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Limits } from "../../runtime/base/model/policy.ts";
import type { Shape } from "../../runtime/base/schema/json_shape.ts";
import { type Clock, MAX_DELAY } from "../../runtime/base/system/clock.ts";
import type { BareRequest } from "../../runtime/base/http/host.ts";
import { readSized } from "../../runtime/base/http/body.ts";
import { EMPTY, looseText } from "../../runtime/base/util/bytes.ts";
import { gunzip } from "../../runtime/base/util/compression.ts";
import { refusal, REST_ERROR_ID, unsupportedMediaError } from "./errors.ts";
import { objectFromFields } from "./internal/field_tree.ts";
import { charsetOf, type FormField, readUrlEncodedFields } from "./fields.ts";
import { jsonForInputs } from "./json.ts";
import { readMultipart } from "./internal/multipart.ts";

const JSON_TYPE = /^application\/(?:[\w.-]+\+)?json\s*(?:;|$)/i;
const FORM_TYPE = /^application\/x-www-form-urlencoded\s*(?:;|$)/i;
const MULTIPART_TYPE = /^multipart\/form-data\s*(?:;|$)/i;

/**
 * The error text for a body that cannot be read to its end. It names two causes, because a bridge from `node:http`
 * cannot tell them apart.
 */
const CUT_OFF_MESSAGE =
  "the body ended too early, or a parser in front of muon, such as express.json(), has read it";

/** The body of a request. */
export interface RequestBody {
  /** The bytes of the body, decompressed. */
  readonly bytes: Uint8Array;
  /** The `Content-Type` header of the request. */
  readonly contentType: string | null;
}

/** The schema and the limits with which a value of a request is decoded. */
export interface Reading {
  /** The types and fields that the schema allows for the value. */
  readonly shape: Shape;
  /** Limits of this process. */
  readonly limits: Required<Limits>;
}

/** The limits for reading a body, and the clock that measures its timeout. */
export interface BodyLimits {
  /** Measures `bodyTimeout`. */
  readonly clock: Clock;
  /** Limits of this process. */
  readonly limits: Required<Limits>;
}

/** A request whose body may be read both by muon and by the middleware of a site. */
export interface SharedBodyRequest extends BareRequest {
  /**
   * Reads the body on behalf of all its readers. If this is set, no other code may read or cancel the body.
   * @default {the body has one reader}
   */
  readonly shared?: {
    read(how: BodyLimits): Promise<Uint8Array>;
    /** Returns the body for its last reader, without keeping a copy. */
    takeStream(): ReadableStream<Uint8Array> | null;
  } | undefined;
}

/** Whether a request may have a body. */
export function hasBody(request: BareRequest): boolean {
  const length = request.headers.get("content-length");
  if (length !== null) return Number(length) > 0;
  // For a `GET` or `HEAD`, check the headers. Otherwise check the body itself, because a `Request` that did not come
  // over a network has no headers that describe its body.
  return isGetOrHead(request) ? request.headers.get("transfer-encoding") !== null : request.body !== null;
}

/** Whether a request is a `GET` or a `HEAD`. */
export function isGetOrHead({ method }: BareRequest): boolean {
  return method === "GET" || method === "HEAD";
}

/**
 * Returns the body of a request synchronously, if it has already arrived in full and {@link readRequestBody} would
 * return it unchanged. Otherwise returns `undefined`.
 */
export function bufferedBodyOf(request: BareRequest, { maxMessage }: Limits): Uint8Array | undefined {
  const { whole, headers } = request;
  if (whole === undefined || whole.length > maxMessage || isGetOrHead(request) || request.bodyUsed) {
    return undefined;
  }
  return headers.get("content-encoding") === null ? whole : undefined;
}

/**
 * Reads the whole body of a request.
 *
 * @throws {MuonError} If the body is too large, too slow, cut off, in an unknown encoding, or sent with a `GET`.
 */
export async function readRequestBody(
  request: BareRequest,
  { clock, limits }: BodyLimits,
): Promise<RequestBody> {
  const { headers } = request;
  const contentType = headers.get("content-type");
  if (!hasBody(request)) return { bytes: EMPTY, contentType };
  if (isGetOrHead(request)) {
    const isChunked = headers.get("content-length") === null && request.body !== null;
    refuseBodyOfGet(request, isChunked ? (await readRawBody(request, { clock, limits })).length : undefined);
    return { bytes: EMPTY, contentType };
  }
  checkBodyUnread(request);
  const encoding = headers.get("content-encoding")?.toLowerCase() ?? "identity";
  if (encoding !== "identity" && encoding !== "gzip") {
    throw unsupportedMediaError(
      `the content encoding ${JSON.stringify(encoding.slice(0, 40))} is not read here: send gzip`,
    );
  }
  const bytes = await readRawBody(request, { clock, limits });
  const readOptions = { limit: limits.maxMessage, what: "input", id: REST_ERROR_ID } as const;
  return { bytes: encoding === "gzip" ? await gunzip(bytes, readOptions) : bytes, contentType };
}

/** @throws {MuonError} `internal` if other code has consumed the body of a request. */
export function checkBodyUnread({ bodyUsed }: BareRequest): void {
  if (!bodyUsed) return;
  throw refusal("internal", "a middleware has read the body before muon: let it read a clone of the request");
}

/**
 * Refuses a `GET` or `HEAD` with a body, because caches cannot tell apart requests that differ only in their bodies. Up
 * to two bytes are accepted, because some clients send `{}` with every request.
 *
 * @throws {MuonError} `invalid_argument` if the body is longer than two bytes.
 */
export function refuseBodyOfGet(
  request: BareRequest,
  length: number = Number(request.headers.get("content-length")),
): void {
  if (!isGetOrHead(request) || length <= 2) return;
  throw refusal(
    "invalid_argument",
    `the body of a ${request.method} is not read: put its fields into the query`,
  );
}

/**
 * Reads the bytes of a body as they were sent, without decompressing them.
 *
 * @throws {MuonError} If the body is too large, too slow or cut off.
 */
export function readRawBody(request: SharedBodyRequest, bodyLimits: BodyLimits): Promise<Uint8Array> {
  const { clock, limits: { maxMessage, bodyTimeout } } = bodyLimits;
  const { whole, shared } = request;
  if (shared !== undefined) return shared.read(bodyLimits);
  if (whole !== undefined && whole.length <= maxMessage) return Promise.resolve(whole);
  return new Promise((resolve, reject) => {
    const rejectWithTimeout = () =>
      reject(
        refusal("deadline_exceeded", `the body did not arrive within ${bodyTimeout} ms (limit bodyTimeout)`),
      );
    const timer = bodyTimeout > MAX_DELAY ? undefined : clock.after(bodyTimeout, rejectWithTimeout);
    const readOptions = { limit: maxMessage, what: "input", id: REST_ERROR_ID } as const;
    // Cancel the timer in both callbacks instead of in `finally`, which would create three more promises.
    readSized(request, request.headers.get("content-length"), readOptions).then((bytes) => {
      timer?.cancel();
      resolve(bytes);
    }, (cause) => {
      timer?.cancel();
      const options = { id: REST_ERROR_ID, notProcessed: true, cause };
      reject(
        cause instanceof MuonError ? cause : new MuonError("invalid_argument", CUT_OFF_MESSAGE, options),
      );
    });
  });
}

/** Whether a content type is JSON or missing, so that the body can be passed on unchanged as JSON. */
export function isJsonContentType(contentType: string | null): boolean {
  return contentType === null || JSON_TYPE.test(contentType);
}

/**
 * Returns the fields of a form body, or `undefined` if the body is not a form. A body that begins like JSON does not
 * count as a form, because `curl -d '{"name":"John"}'` sends JSON with the content type of a form.
 *
 * @throws {MuonError} If the form cannot be read, or has more than `maxFields` fields.
 */
export function formFields(
  { bytes, contentType }: RequestBody,
  { maxFields }: { readonly maxFields: number },
): FormField[] | undefined {
  if (contentType === null) return undefined;
  if (MULTIPART_TYPE.test(contentType)) return readMultipart(bytes, { contentType, maxFields });
  if (!FORM_TYPE.test(contentType) || /^\s*[[{]/.test(looseText(bytes.subarray(0, 64)))) return undefined;
  return readUrlEncodedFields(bytes, { maxFields, charset: charsetOf(contentType) });
}

/**
 * Decodes a JSON or form body into a value. Returns `undefined` for an empty body.
 *
 * @throws {MuonError} `invalid_argument` if the body is neither JSON nor a form.
 */
export function decodeBody(body: RequestBody, decoding: Reading): unknown {
  const { bytes, contentType } = body;
  if (bytes.length === 0) return undefined;
  const fields = formFields(body, decoding.limits);
  if (fields !== undefined) return objectFromFields(fields, decoding);
  if (!isJsonContentType(contentType) && !FORM_TYPE.test(contentType!)) {
    const quotedType = JSON.stringify(contentType!.slice(0, 200));
    throw unsupportedMediaError(
      `the content type ${quotedType} is not read here: send JSON as application/json, or a form`,
    );
  }
  try {
    return jsonForInputs(decoding.limits).decode(bytes);
  } catch (error) {
    throw refusal("invalid_argument", `the body is not JSON: ${MuonError.from(error).detail}`);
  }
}
