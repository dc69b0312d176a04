/**
 * Gives the response of a route its final status: the one that the method chose, 304, or 206.
 *
 * @module
 */

import { CHOSEN_STATUS, DOWNLOAD_LENGTH, isChoosableStatus } from "../../runtime/base/model/http_response.ts";
import { bodilessResponse, isBodiless, responseToHead } from "./empty_response.ts";
import { exposeHeaders } from "../../runtime/base/http/cors.ts";
import type { BareAnswer, BareRequest } from "../../runtime/base/http/host.ts";
import { isGetOrHead } from "./body.ts";
import { decodeValue } from "../../runtime/transport/driver.ts";
import { applyConditionalHeaders } from "./conditional.ts";
import type { Schema } from "./input.ts";
import { applyRangeHeader } from "./ranges.ts";
import { withTypedMark } from "./typed_mark.ts";

/** Describes how the output of a method becomes an HTTP response. */
export interface OutputTarget {
  /** The JSON Schema of the output, if the output is sent as a file. @default {it is sent as JSON} */
  readonly download?: Schema | undefined;
  /**
   * The HTTP statuses that the method declares. The list may be empty.
   *
   * @default {the caller wants only the output, and gets 200 or 204 whatever the method chooses}
   */
  readonly statuses?: readonly number[] | undefined;
  /** A suffix for the `etag` of a response to the typed client. @default {the response is for plain REST} */
  readonly variant?: string | undefined;
}

/**
 * Turns the response of a call into the response that the client gets. It applies the method's status, conditional
 * headers, ranges and `HEAD`.
 */
export function finalizeRouteResponse(
  request: BareRequest,
  callResponse: BareAnswer,
  target: OutputTarget,
  { hasMiddleware }: { readonly hasMiddleware?: boolean | undefined } = {},
): BareAnswer {
  let response = withLocationAsUrl(withoutInternalHeaders(callResponse));
  const status = statusFor(request, callResponse, target);
  if (status !== response.status) {
    response = isBodiless(status) ? bodilessResponse(response, status) : { ...response, status };
  }
  if (target.variant !== undefined && !hasMiddleware) response = withTypedMark(response);
  if (isGetOrHead(request)) {
    if (target.variant !== undefined) response = withEtagSuffix(response, target.variant);
    if (response.status === 200 || response.status === 206) {
      response = applyConditionalHeaders(request, response, callResponse.headers.etag);
    }
    if (response.status === 200 && target.download !== undefined) {
      response = applyRangeHeader(request, response);
    }
  }
  if (response.headers !== callResponse.headers) {
    const headers = { ...response.headers };
    exposeHeaders(headers);
    response = { ...response, headers };
  }
  return request.method === "HEAD" ? responseToHead(response) : response;
}

function statusFor(
  request: BareRequest,
  { status, headers }: BareAnswer,
  { statuses }: OutputTarget,
): number {
  if (status >= 400 || statuses === undefined) return status;
  const chosenStatus = Number(headers[CHOSEN_STATUS]);
  if (isChoosableStatus(chosenStatus)) return chosenStatus;
  // Redirect only after a `GET` or `HEAD`. After other HTTP methods, `location` may name the resource that the request
  // has created.
  const isRedirect = status === 204 && headers.location !== undefined && isGetOrHead(request);
  return statuses[0] ?? (isRedirect ? 302 : status);
}

/**
 * Appends a suffix to the `etag`, so that the typed format and plain REST have different tags. A browser revalidates
 * its cached response for a URL even if `Vary` does not match, and with equal tags it would keep the wrong format.
 */
function withEtagSuffix(response: BareAnswer, variant: string): BareAnswer {
  const { etag } = response.headers;
  if (etag === undefined) return response;
  return { ...response, headers: { ...response.headers, etag: etag.replace(/"?$/, `-${variant}$&`) } };
}

/**
 * Rewrites `location` as a percent-encoded URL. Metadata that is not ASCII is sent as a MIME encoded word, which
 * browsers do not follow.
 */
function withLocationAsUrl(response: BareAnswer): BareAnswer {
  const { location } = response.headers;
  if (typeof location !== "string") return response;
  const url = decodeValue(location).replace(/[^\x21-\x7e]+/g, encodeURIComponent);
  return { ...response, headers: { ...response.headers, location: url } };
}

/** Removes the internal headers in which a method passes its chosen status and its download length to this server. */
function withoutInternalHeaders(response: BareAnswer): BareAnswer {
  if (!(CHOSEN_STATUS in response.headers || DOWNLOAD_LENGTH in response.headers)) return response;
  const { [CHOSEN_STATUS]: _status, [DOWNLOAD_LENGTH]: _length, ...headers } = response.headers;
  return { ...response, headers };
}
