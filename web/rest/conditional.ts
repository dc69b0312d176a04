/**
 * Responds to conditional requests: with 304 if the client has the response already, and with 412 if it asked for another
 * version.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9110#section-13 | RFC 9110, conditional requests}.
 *
 * @module
 */

import type { BareAnswer, BareRequest } from "../../runtime/base/http/host.ts";
import type { HeaderRecord } from "../../runtime/transport/http_calls.ts";
import { bodilessResponse } from "./empty_response.ts";

/** Matches one entity tag in a list. A quoted tag may contain commas, and some programs leave out the quotes. */
const ENTITY_TAG = /(?:W\/)?"[^"]*"|[^\s,]+/g;
const WEAK_ETAG_PREFIX = /^W\//;

/**
 * Compares the conditional headers of a `GET` or `HEAD` with the `etag` and `last-modified` of its successful response.
 * Returns a 304, a 412, or the unchanged response.
 *
 * @param equivalentEtag The `etag` of the same version in another format. It also satisfies `If-Match`.
 */
export function applyConditionalHeaders(
  request: Pick<BareRequest, "headers">,
  response: BareAnswer,
  equivalentEtag?: string,
): BareAnswer {
  const { etag, "last-modified": modified } = response.headers;
  if (etag === undefined && modified === undefined) return response;
  const tagsOf = (name: string) => request.headers.get(name)?.match(ENTITY_TAG);
  const isCurrent = (tag: string): boolean =>
    tag === "*" || isStrongMatch(tag, etag) || isStrongMatch(tag, equivalentEtag);
  const isOtherVersion = tagsOf("if-match")?.every((tag) => !isCurrent(tag)) ??
    timeOf(modified) > timeOf(request.headers.get("if-unmodified-since"));
  if (isOtherVersion) return bodilessResponse(response, 412);
  const isCachedByClient = tagsOf("if-none-match")?.some((tag) => tag === "*" || isWeakMatch(tag, etag)) ??
    timeOf(modified) <= timeOf(request.headers.get("if-modified-since"));
  return isCachedByClient ? bodilessResponse(response, 304) : response;
}

/** Whether the value of `If-Range` names exactly the version that a response has. */
export function isSameVersion(ifRange: string, headers: HeaderRecord): boolean {
  return isStrongMatch(ifRange, headers.etag) || ifRange === headers["last-modified"];
}

function isStrongMatch(tag: string, etag: string | undefined): boolean {
  return tag === etag && !WEAK_ETAG_PREFIX.test(tag);
}

/** Compares two entity tags and ignores `W/`, because a proxy that compresses a response marks its tag as weak. */
function isWeakMatch(tag: string, etag: string | undefined): boolean {
  return tag.replace(WEAK_ETAG_PREFIX, "") === etag?.replace(WEAK_ETAG_PREFIX, "");
}

/**
 * Parses an HTTP date. Returns `NaN` for any other header value, so that every comparison is false. The check for `GMT`
 * is needed because `Date` would read `2999` as a year.
 */
function timeOf(header: string | null | undefined): number {
  return header?.endsWith(" GMT") ? new Date(header).getTime() : NaN;
}
