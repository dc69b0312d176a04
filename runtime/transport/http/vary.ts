/**
 * Sets the headers for caches: `Cache-Control`, and `Vary`, which lists the request headers that a response depends on. Source:
 * {@link https://www.rfc-editor.org/rfc/rfc9110#section-12.5.5 | RFC 9110, Vary}.
 *
 * @module
 */

import type { BareAnswer } from "../../base/http/host.ts";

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
function isPubliclyCacheable({ headers }: BareAnswer): boolean {
  return SHARED_CACHE_DIRECTIVE.test(headers["cache-control"] ?? "");
}

/** What decides the cache headers of a response. */
export interface CacheHeaderOptions {
  /** Whether the response is a single value that every caller gets in the same format. */
  readonly hasOneFormat: boolean;
  /** Whether middleware may still set `Cache-Control`. The site then adds the default. */
  readonly hasMiddleware: boolean | undefined;
}

/**
 * Completes the cache headers of a call's response, if the response may be cached. The response is `private` unless it
 * has a `cache-control`, because many CDNs ignore `Vary`. It varies by the caller's credentials, unless its
 * `cache-control` allows all callers to share it.
 */
export function withCacheHeaders(
  response: BareAnswer,
  method: string,
  options: CacheHeaderOptions,
): BareAnswer {
  if (method !== "GET" && method !== "HEAD") return response;
  const names = isPubliclyCacheable(response) ? VARY_BY_FORMAT : VARY_BY_FORMAT_AND_CALLER;
  const { vary } = response.headers;
  // Omit `Vary` where it is not needed, because some caches, such as Hono's, do not store any response that has this
  // header.
  if (options.hasOneFormat && names === VARY_BY_FORMAT && vary === undefined) return response;
  const headers: Record<string, string> = { ...response.headers, vary: joinVary(vary, names) };
  if (!options.hasMiddleware) headers["cache-control"] ??= "private";
  return { ...response, headers };
}
