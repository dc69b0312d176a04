/**
 * Builds the HTTP responses of calls.
 *
 * @module
 */

import type { MuonError, ResponseMetadata } from "../../base/model/errors.ts";
import { Metadata, NEXT_COOKIE, SET_COOKIE } from "../../base/model/metadata.ts";
import { exposeHeaders } from "../../base/http/cors.ts";
import type { BareAnswer } from "../../base/http/host.ts";
import { headerList } from "../../base/http/response.ts";
import { MUON_ERROR, writeErrorFields } from "../internal/error_fields.ts";
import { encodeValue } from "../internal/header_values.ts";
import { errorJson, httpStatusOf, PLAIN_TEXT_ERRORS } from "./errors.ts";
import { writeTrailer } from "./headers.ts";
import type { AnswerForm } from "./response_form.ts";
import { joinVary } from "./vary.ts";

const RETRY_INFO = "google.rpc.RetryInfo";

/** The value of the `Allow` header: the HTTP methods that endpoints accept. */
export const ALLOW = "POST, GET, OPTIONS";

/** HTTP headers by their names in lower case. */
export type HeaderRecord = Readonly<Record<string, string>>;

/** The sources of a response's headers, other than the headers that describe its body. */
export interface ResponseParts extends Partial<ResponseMetadata> {
  /** Headers that the server adds, such as those of CORS. */
  readonly headers?: HeaderRecord | undefined;
}

/** Returns all headers of a response. `format` holds the headers that describe the body. */
export function responseHeaders(
  format: HeaderRecord,
  { headers, header = Metadata.EMPTY, trailer = Metadata.EMPTY }: ResponseParts,
): HeaderRecord {
  if (headers === undefined && header.size + trailer.size === 0) return format;
  const mergedHeaders: Record<string, string> = { ...headers, ...format };
  for (const [key, value] of header) {
    // Merge a handler's `vary` with the server's instead of replacing it, because caches must still keep the responses
    // for different origins apart.
    mergedHeaders[key] = key === "vary"
      ? joinVary(mergedHeaders.vary, encodeValue(value))
      : encodeValue(value);
  }
  writeTrailer(trailer, mergedHeaders);
  exposeHeaders(mergedHeaders);
  return mergedHeaders;
}

/** Splits the cookies that a handler has set, so that each cookie gets its own `Set-Cookie` header. */
export function withCookies(response: BareAnswer, header: Metadata): BareAnswer {
  const joinedCookies = header.size === 0 ? undefined : header.get(SET_COOKIE);
  if (joinedCookies?.includes(NEXT_COOKIE) !== true) return response;
  const [firstCookie, ...cookies] = joinedCookies.split(NEXT_COOKIE).map(encodeValue);
  return { ...response, headers: { ...response.headers, [SET_COOKIE]: firstCookie! }, cookies };
}

/** How to respond with an error. */
export interface ErrorResponseOptions extends ResponseParts {
  /** The response formats that the caller can read. @default {Connect's unary responses} */
  readonly form?: AnswerForm | undefined;
  /** HTTP status. @default {that of the error; 200 for a caller that reads only envelopes} */
  readonly status?: number | undefined;
  /** Writes an error in Connect's format. @default {errorJson} */
  readonly connectError?: ((error: MuonError) => string) | undefined;
}

/** Returns the response for a call that fails before its response has begun. */
export function errorResponse(error: MuonError, options: ErrorResponseOptions): BareAnswer {
  const { form, trailer = Metadata.EMPTY, connectError = errorJson } = options;
  if (options.status === undefined && form?.stream?.protocol !== undefined && form.plain === undefined) {
    const headers = responseHeaders(form.stream.headers, { ...options, trailer: Metadata.EMPTY });
    return { status: 200, headers, body: form.stream.end({ error, trailer }, connectError) };
  }
  const status = options.status ?? httpStatusOf(error);
  if (form?.errorText !== undefined) {
    const headers = responseHeaders({ ...errorHeaders(error), "content-type": "application/json" }, options);
    return { status, headers, body: form.errorText(error), error };
  }
  const isText = PLAIN_TEXT_ERRORS.has(status);
  const formatHeaders = {
    ...errorHeaders(error),
    "content-type": isText ? "text/plain; charset=utf-8" : "application/json",
    [MUON_ERROR]: writeErrorFields(error),
    ...(status === 405 ? { allow: ALLOW } : {}),
  };
  return {
    status,
    headers: responseHeaders(formatHeaders, options),
    body: isText ? `${error.detail}\n` : connectError(error),
  };
}

/** Returns the HTTP headers that go with an error: `Retry-After` or `WWW-Authenticate`. */
export function errorHeaders({ status, id, notProcessed, details = [] }: MuonError): HeaderRecord {
  if (status === "unauthenticated") return { "www-authenticate": "Bearer" };
  // Ask for the shortest wait that the header allows, because a busy node cannot know when it will have capacity again.
  if (status === "resource_exhausted" && id === "muon.server" && notProcessed) return { "retry-after": "1" };
  const retryInfo = details.find((detail) => detail?.type === RETRY_INFO)?.value as
    | { retryDelay?: unknown }
    | undefined;
  const retryDelaySeconds = Number.parseFloat(String(retryInfo?.retryDelay));
  return retryDelaySeconds >= 0 ? { "retry-after": String(Math.ceil(retryDelaySeconds)) } : {};
}

/** Converts a response to a standard `Response` of the Fetch API. */
export function webResponse(response: BareAnswer): Response {
  const { status, body } = response;
  const headers = response.cookies === undefined ? response.headers : headerList(response);
  // Without `encodeBody`, workerd would compress a compressed body again.
  const init = "content-encoding" in response.headers
    ? { status, headers, encodeBody: "manual" }
    : { status, headers };
  return new Response(body as BodyInit | null, init);
}
