/**
 * Reads and decodes the body of a request to a REST endpoint: JSON, or a form.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import type { Limits } from "../model/policy.ts";
import type { Shape } from "../model/schema/json_shape.ts";
import { type Clock, MAX_DELAY } from "../system/clock.ts";
import type { BareRequest } from "../system/host.ts";
import { readSized } from "../util/body.ts";
import { EMPTY, looseText } from "../util/bytes.ts";
import { gunzip } from "../util/compression.ts";
import { ID, refusal, unsupported } from "./errors.ts";
import { objectOf } from "./field_tree.ts";
import { charsetOf, type Field, readFields } from "./fields.ts";
import { jsonWithin } from "./json.ts";
import { readMultipart } from "./multipart.ts";

const JSON_TYPE = /^application\/(?:[\w.-]+\+)?json\s*(?:;|$)/i;
const FORM_TYPE = /^application\/x-www-form-urlencoded\s*(?:;|$)/i;
const MULTIPART_TYPE = /^multipart\/form-data\s*(?:;|$)/i;

/** A bridge from `node:http` cannot tell these causes apart. */
const CUT_OFF = "the body ended too early, or a parser in front of muon, such as express.json(), has read it";

/** The body of a request. */
export interface RequestBody {
  /** Its bytes, decompressed. */
  readonly bytes: Uint8Array;
  /** Its `Content-Type`. */
  readonly contentType: string | null;
}

/** What is needed to read a value. */
export interface Reading {
  /** What the schema allows. */
  readonly shape: Shape;
  /** Limits of this process. */
  readonly limits: Required<Limits>;
}

/** The limits for reading a body, and the clock for them. */
export interface BodyLimits {
  /** Measures `bodyTimeout`. */
  readonly clock: Clock;
  /** Limits of this process. */
  readonly limits: Required<Limits>;
}

/** A request whose body the middleware of a site may read, too. */
export interface SharedRequest extends BareRequest {
  /** Reads the body for all its readers. Nobody else may read or cancel it. @default {the body has one reader} */
  readonly shared?: { read(how: BodyLimits): Promise<Uint8Array> } | undefined;
}

/** Whether a request may have a body. */
export function hasBody(request: BareRequest): boolean {
  const length = request.headers.get("content-length");
  if (length !== null) return Number(length) > 0;
  // A `Request` that did not come over a network has no headers about its body.
  return onlyReads(request) ? request.headers.get("transfer-encoding") !== null : request.body !== null;
}

/** Whether a request is a `GET` or a `HEAD`. */
export function onlyReads({ method }: BareRequest): boolean {
  return method === "GET" || method === "HEAD";
}

/** Returns the body of a request if it has arrived with the headers, and {@link readRequestBody} would return it as it is. */
export function arrivedBody(request: BareRequest, { maxMessage }: Limits): Uint8Array | undefined {
  const { whole, headers } = request;
  if (whole === undefined || whole.length > maxMessage || onlyReads(request) || request.bodyUsed) {
    return undefined;
  }
  return headers.get("content-encoding") === null ? whole : undefined;
}

/**
 * Reads the whole body of a request.
 *
 * @throws {MuonError} If it is too large, too slow, cut off, in an unknown encoding, or sent with a `GET`.
 */
export async function readRequestBody(
  request: BareRequest,
  { clock, limits }: BodyLimits,
): Promise<RequestBody> {
  const { headers } = request;
  const contentType = headers.get("content-type");
  if (!hasBody(request)) return { bytes: EMPTY, contentType };
  if (onlyReads(request)) {
    const isChunked = headers.get("content-length") === null && request.body !== null;
    refuseBodyOfGet(request, isChunked ? (await received(request, { clock, limits })).length : undefined);
    return { bytes: EMPTY, contentType };
  }
  if (request.bodyUsed) {
    throw refusal(
      "internal",
      "a middleware has read the body before muon: let it read a clone of the request",
    );
  }
  const encoding = headers.get("content-encoding")?.toLowerCase() ?? "identity";
  if (encoding !== "identity" && encoding !== "gzip") {
    throw unsupported(
      `the content encoding ${JSON.stringify(encoding.slice(0, 40))} is not read here: send gzip`,
    );
  }
  const bytes = await received(request, { clock, limits });
  const reading = { limit: limits.maxMessage, what: "input", id: ID } as const;
  return { bytes: encoding === "gzip" ? await gunzip(bytes, reading) : bytes, contentType };
}

/**
 * Refuses a `GET` with a body, which caches would not tell apart. Some clients send `{}` with every request.
 *
 * @throws {MuonError} `invalid_argument` if the body is longer than that.
 */
export function refuseBodyOfGet(
  request: BareRequest,
  length: number = Number(request.headers.get("content-length")),
): void {
  if (!onlyReads(request) || length <= 2) return;
  throw refusal(
    "invalid_argument",
    `the body of a ${request.method} is not read: put its fields into the query`,
  );
}

/**
 * Reads the bytes of a body as they were sent.
 *
 * @throws {MuonError} If the body is too large, too slow or cut off.
 */
export function received(request: SharedRequest, how: BodyLimits): Promise<Uint8Array> {
  const { clock, limits: { maxMessage, bodyTimeout } } = how;
  const { whole, shared } = request;
  if (shared !== undefined) return shared.read(how);
  if (whole !== undefined && whole.length <= maxMessage) return Promise.resolve(whole);
  return new Promise((resolve, reject) => {
    const late = () =>
      reject(
        refusal("deadline_exceeded", `the body did not arrive within ${bodyTimeout} ms (limit bodyTimeout)`),
      );
    const timer = bodyTimeout > MAX_DELAY ? undefined : clock.after(bodyTimeout, late);
    const reading = { limit: maxMessage, what: "input", id: ID } as const;
    // Not `finally`, which costs three further promises.
    readSized(request, request.headers.get("content-length"), reading).then((bytes) => {
      timer?.cancel();
      resolve(bytes);
    }, (cause) => {
      timer?.cancel();
      const options = { id: ID, notProcessed: true, cause };
      reject(cause instanceof MuonError ? cause : new MuonError("invalid_argument", CUT_OFF, options));
    });
  });
}

/** Whether a body is JSON that can be passed on as it is. */
export function isJson(contentType: string | null): boolean {
  return contentType === null || JSON_TYPE.test(contentType);
}

/**
 * Returns the fields of a body that is a form, else `undefined`. `curl -d '{"name":"John"}'` sends JSON with the content
 * type of a form: that is no form.
 *
 * @throws {MuonError} If the form cannot be read, or has more than `maxFields`.
 */
export function formFields(
  { bytes, contentType }: RequestBody,
  { maxFields }: { readonly maxFields: number },
): Field[] | undefined {
  if (contentType === null) return undefined;
  if (MULTIPART_TYPE.test(contentType)) return readMultipart(bytes, { contentType, maxFields });
  if (!FORM_TYPE.test(contentType) || /^\s*[[{]/.test(looseText(bytes.subarray(0, 64)))) return undefined;
  return readFields(bytes, { maxFields, charset: charsetOf(contentType) });
}

/**
 * Decodes a body.
 *
 * @throws {MuonError} `invalid_argument` if it is neither JSON nor a form.
 */
export function decodeBody(body: RequestBody, how: Reading): unknown {
  const { bytes, contentType } = body;
  if (bytes.length === 0) return undefined;
  const fields = formFields(body, how.limits);
  if (fields !== undefined) return objectOf(fields, how);
  if (!isJson(contentType) && !FORM_TYPE.test(contentType!)) {
    const shown = JSON.stringify(contentType!.slice(0, 200));
    throw unsupported(`the content type ${shown} is not read here: send JSON as application/json, or a form`);
  }
  try {
    return jsonWithin(how.limits).decode(bytes);
  } catch (error) {
    throw refusal("invalid_argument", `the body is not JSON: ${MuonError.from(error).detail}`);
  }
}
