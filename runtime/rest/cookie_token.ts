/**
 * Reads the token in a browser's cookie. Where a request enters the mesh, the token moves to `authorization`, so that
 * guards, forwarding and caches know only one place for tokens.
 *
 * @module
 */

import { hasToken, TOKEN_COOKIE } from "../model/authorization.ts";
import { type Cors, type PageHeaders, pageHeaders } from "../system/cors.ts";
import type { BareHeaders, BareRequest } from "../system/host.ts";

const PREFIX = `${TOKEN_COOKIE}=`;

/**
 * Returns headers without the token's cookie. The token becomes `authorization`, unless that header has a token already,
 * or a foreign page has caused the request. Headers without this cookie are returned unchanged.
 */
export function headersWithCookieToken(headers: BareHeaders, cors: Cors): BareHeaders {
  const cookies = headers.get("cookie")?.split(";").map((cookie) => cookie.trim()) ?? [];
  const token = cookies.find((cookie) => cookie.startsWith(PREFIX))?.slice(PREFIX.length);
  if (token === undefined) return headers;
  const others = cookies.filter((cookie) => !cookie.startsWith(PREFIX)).join("; ");
  const replaced = new Map([["cookie", others || null]]);
  if (token !== "" && !hasToken(headers.get("authorization")) && isFromAllowedPage(headers, cors)) {
    replaced.set("authorization", `Bearer ${token}`);
  }
  return {
    get: (name) => replaced.has(name) ? replaced.get(name) ?? null : headers.get(name),
    forEach(told) {
      headers.forEach((value, name) => replaced.has(name) || told(value, name));
      replaced.forEach((value, name) => value === null || told(value, name));
    },
  };
}

/** Returns a request with the headers of {@link headersWithCookieToken}. */
export function requestWithCookieToken(request: BareRequest, cors: Cors): BareRequest {
  const { headers } = request;
  if (!headers.get("cookie")?.includes(PREFIX)) return request;
  const { method, url, path } = request;
  const withHost: BareHeaders = { ...pageHeaders(request), forEach: (told) => headers.forEach(told) };
  return {
    method,
    url,
    ...path !== undefined && { path },
    headers: headersWithCookieToken(withHost, cors),
    // Hosts create the body and the signal when they are first read.
    get body() {
      return request.body;
    },
    get signal() {
      return request.signal;
    },
    bytes: () => request.bytes(),
  };
}

/** `SameSite` keeps the cookie from other sites, but not from other subdomains or ports of the same site. */
function isFromAllowedPage(headers: PageHeaders, cors: Cors): boolean {
  const origin = headers.get("origin");
  if (origin !== null) return cors.allows(origin, headers);
  const site = headers.get("sec-fetch-site");
  // `none` is an address that the user has typed. Clients that are no browsers do not send the header.
  if (site === null || site === "same-origin" || site === "none") return true;
  // Images and links have no `Origin`.
  const referrer = headers.get("referer") ?? "";
  return site === "same-site" && URL.canParse(referrer) && cors.allows(new URL(referrer).origin, headers);
}
