/**
 * The headers that a response gets after all middleware of a site.
 *
 * @module
 */

import { CSP_HEADER } from "../../routing/page_policy.ts";

/**
 * The header in which a download carries its required policy through the middleware. Unlike a fact of the request, it
 * survives in a cache of the application. It never reaches the client.
 */
export const DOWNLOAD_POLICY_HEADER = "muon-download-policy";

/** What a site knows about the request that a response is for. */
export interface ResponseOrigin {
  /** Whether the request's URL has the scheme `http:`. */
  readonly isPlainHttp: boolean;
  /** The required policy, if a method has responded with a download. A middleware may have dropped its header. */
  readonly downloadPolicy: string | undefined;
}

/**
 * Makes a response `private` unless it has a `Cache-Control`, and gives a download its required policy.
 * Both come last: Hono's `cache` stores nothing that is `private`, and `secureHeaders` replaces a policy.
 *
 * Over plain HTTP, it also turns the referrer policy `no-referrer` into `same-origin`. A browser sends no
 * `Sec-Fetch-Site` there, so the site's own form would have only `Origin: null`, like a forged one.
 */
export function withFinalHeaders(
  response: Response,
  { isPlainHttp, downloadPolicy }: ResponseOrigin,
): Response {
  const policy = downloadPolicy ?? response.headers.get(DOWNLOAD_POLICY_HEADER);
  const needsPrivate = !response.headers.has("cache-control");
  const hidesOwnOrigin = isPlainHttp && policy === null &&
    response.headers.get("referrer-policy")?.endsWith("no-referrer");
  // Never change the response to an upgrade, because a copy would lose its WebSocket.
  if (response.status === 101) return response;
  const complete = (target: Response): Response => {
    if (needsPrivate) target.headers.set("cache-control", "private");
    if (hidesOwnOrigin) target.headers.set("referrer-policy", "same-origin");
    if (policy !== null) enforcePolicy(target.headers, policy);
    return target;
  };
  try {
    return complete(response);
  } catch {
    // Copy the response, because its headers are immutable, as those of `fetch` and `Response.redirect` are.
    return complete(copyOf(response));
  }
}

/** Copies a response. `fetch` unpacks a compressed body, so the copy of its response loses the headers of the packed one. */
function copyOf(response: Response): Response {
  const copy = new Response(response.body, response);
  if (response.url !== "" && /^(?:gzip|br)$/.test(copy.headers.get("content-encoding") ?? "")) {
    copy.headers.delete("content-encoding");
    copy.headers.delete("content-length");
  }
  return copy;
}

/** Adds a policy beside the present ones. Browsers enforce all policies of a response. */
function enforcePolicy(headers: Headers, policy: string): void {
  headers.delete(DOWNLOAD_POLICY_HEADER);
  if (!`, ${headers.get(CSP_HEADER)}, `.includes(`, ${policy}, `)) headers.append(CSP_HEADER, policy);
}
