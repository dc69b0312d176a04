/**
 * Responds to conditional requests: with 304 if the client has the response already, and with 412 if it asked for another
 * version.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9110#section-13 | RFC 9110, conditional requests}.
 *
 * @module
 */

import type { BareAnswer, BareRequest } from "../system/host.ts";
import type { HeaderRecord } from "../transport/http/responses.ts";
import { emptyAnswer } from "./empty_answer.ts";

/** An entity tag may contain commas. Some programs leave out its quotes. */
const ENTITY_TAG = /(?:W\/)?"[^"]*"|[^\s,]+/g;
const WEAK = /^W\//;

/**
 * Compares the conditions of a `GET` or `HEAD` with the `etag` and `last-modified` of its successful response.
 *
 * @param sameVersion The `etag` of this version in another form, which also satisfies `If-Match`.
 */
export function withConditions(
  request: Pick<BareRequest, "headers">,
  answer: BareAnswer,
  sameVersion?: string,
): BareAnswer {
  const { etag, "last-modified": modified } = answer.headers;
  if (etag === undefined && modified === undefined) return answer;
  const tagsOf = (name: string) => request.headers.get(name)?.match(ENTITY_TAG);
  const isCurrent = (tag: string): boolean =>
    tag === "*" || isStrongMatch(tag, etag) || isStrongMatch(tag, sameVersion);
  const isOtherVersion = tagsOf("if-match")?.every((tag) => !isCurrent(tag)) ??
    timeOf(modified) > timeOf(request.headers.get("if-unmodified-since"));
  if (isOtherVersion) return emptyAnswer(answer, 412);
  const isKnown = tagsOf("if-none-match")?.some((tag) => tag === "*" || isWeakMatch(tag, etag)) ??
    timeOf(modified) <= timeOf(request.headers.get("if-modified-since"));
  return isKnown ? emptyAnswer(answer, 304) : answer;
}

/** Whether the value of `If-Range` names exactly the version that a response has. */
export function isSameVersion(ifRange: string, headers: HeaderRecord): boolean {
  return isStrongMatch(ifRange, headers.etag) || ifRange === headers["last-modified"];
}

function isStrongMatch(tag: string, etag: string | undefined): boolean {
  return tag === etag && !WEAK.test(tag);
}

/** A proxy that compresses a response marks its tag as weak. */
function isWeakMatch(tag: string, etag: string | undefined): boolean {
  return tag.replace(WEAK, "") === etag?.replace(WEAK, "");
}

/** Returns `NaN`, for which no comparison holds, unless the header is an HTTP date. `Date` alone reads `2999` as a year. */
function timeOf(header: string | null | undefined): number {
  return header?.endsWith(" GMT") ? new Date(header).getTime() : NaN;
}
