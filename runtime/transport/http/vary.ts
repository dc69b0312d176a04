/**
 * Sets the `Vary` header, which lists for caches the request headers that a response depends on. Source:
 * {@link https://www.rfc-editor.org/rfc/rfc9110#section-12.5.5 | RFC 9110, Vary}.
 *
 * @module
 */

import type { BareAnswer } from "../../system/host.ts";

/** Responses vary by `Accept`, because that header chooses between a single value and the stream formats. */
const VARY_BY_FORMAT = "accept";
const VARY_BY_FORMAT_AND_CALLER = `${VARY_BY_FORMAT}, authorization, cookie, x-api-key`;
const SHARED_CACHE_DIRECTIVE = /(?:^|,)\s*(?:public|s-maxage)\b/i;

/** Merges two values of `Vary`, without duplicate names. */
export function joinVary(first: string | undefined, second: string): string {
  if (first === undefined) return second;
  return [...new Set(`${first},${second}`.toLowerCase().match(/[^\s,]+/g))].join(", ");
}

/** Whether the `cache-control` of a response lets all callers share it. */
export function isPubliclyCacheable({ headers }: BareAnswer): boolean {
  return SHARED_CACHE_DIRECTIVE.test(headers["cache-control"] ?? "");
}

/**
 * Completes the `Vary` header of a call's response, if the response may be cached. The response varies by the caller's
 * credentials, unless its `cache-control` allows all callers to share it.
 *
 * @param hasOneFormat Whether the response is a single value that every caller gets in the same format.
 */
export function withVary(response: BareAnswer, method: string, hasOneFormat: boolean = false): BareAnswer {
  if (method !== "GET" && method !== "HEAD") return response;
  const { headers } = response;
  const names = isPubliclyCacheable(response) ? VARY_BY_FORMAT : VARY_BY_FORMAT_AND_CALLER;
  // Omit `Vary` where it is not needed, because some caches, such as Hono's, do not store any response that has this
  // header.
  if (hasOneFormat && names === VARY_BY_FORMAT && headers.vary === undefined) return response;
  return { ...response, headers: { ...headers, vary: joinVary(headers.vary, names) } };
}
