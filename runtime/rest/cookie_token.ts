/**
 * Reads the token in a browser's cookie. Where a request enters the mesh, the token moves to `authorization`, so that
 * guards, forwarding and caches know only one place for tokens.
 *
 * @module
 */

import { hasToken, TOKEN_COOKIE } from "../model/authorization.ts";
import type { Page } from "../system/cors.ts";
import type { BareHeaders } from "../system/host.ts";
import { bytesOf } from "../util/body.ts";
import type { SharedRequest } from "./body.ts";

const PREFIX = `${TOKEN_COOKIE}=`;

/**
 * Returns headers without the token's cookie. The token becomes `authorization`, unless that header has a token already,
 * or a foreign page has caused the request. Headers without this cookie are returned unchanged.
 */
export function headersWithCookieToken(headers: BareHeaders, page: Page): BareHeaders {
  const cookies = headers.get("cookie")?.split(";").map((cookie) => cookie.trim()) ?? [];
  const token = cookies.find((cookie) => cookie.startsWith(PREFIX))?.slice(PREFIX.length);
  if (token === undefined) return headers;
  const others = cookies.filter((cookie) => !cookie.startsWith(PREFIX)).join("; ");
  const replaced = new Map([["cookie", others || null]]);
  if (token !== "" && !hasToken(headers.get("authorization")) && mayUseCookie(page, headers)) {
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
export function requestWithCookieToken(request: SharedRequest, page: Page): SharedRequest {
  const { headers } = request;
  if (!headers.get("cookie")?.includes(PREFIX)) return request;
  const { method, url, path } = request;
  return {
    method,
    url,
    ...path !== undefined && { path },
    headers: headersWithCookieToken(headers, page),
    bodyUsed: request.bodyUsed,
    shared: request.shared,
    // Hosts create the body and the signal when they are first read.
    get body() {
      return request.body;
    },
    get whole() {
      return request.whole;
    },
    get signal() {
      return request.signal;
    },
    bytes: () => bytesOf(request),
  };
}

/** `SameSite` keeps the cookie from other sites, but not from other subdomains or ports of the same site. */
function mayUseCookie(page: Page, headers: BareHeaders): boolean {
  if (page !== "own" && page !== "allowed") return page === "unknown";
  return headers.get("origin") !== null || headers.get("sec-fetch-site") !== "cross-site";
}
