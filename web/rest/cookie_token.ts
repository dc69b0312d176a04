/**
 * Reads the token in a browser's cookie. When a request enters the mesh, the token is moved to the `authorization`
 * header, so that guards, forwarding and caches need to look for tokens in only one header.
 *
 * @module
 */

import { hasToken } from "../../runtime/config/authorization.ts";
import { TOKEN_COOKIE } from "../../os/auth/cookie_name.ts";
import type { Page } from "../../runtime/base/http/cors.ts";
import type { BareHeaders } from "../../runtime/base/http/host.ts";
import { bytesOf } from "../../runtime/base/http/body.ts";
import type { SharedBodyRequest } from "./body.ts";

const COOKIE_PREFIX = `${TOKEN_COOKIE}=`;

/**
 * Returns the headers without the token cookie, and with its token in `authorization`. The token is dropped instead if
 * `authorization` already has a token, or if a foreign page caused the request. Headers without this cookie are
 * returned unchanged.
 */
export function headersWithCookieToken(headers: BareHeaders, initiator: Page): BareHeaders {
  const cookies = headers.get("cookie")?.split(";").map((cookie) => cookie.trim()) ?? [];
  const token = cookies.find((cookie) => cookie.startsWith(COOKIE_PREFIX))?.slice(COOKIE_PREFIX.length);
  if (token === undefined) return headers;
  const otherCookies = cookies.filter((cookie) => !cookie.startsWith(COOKIE_PREFIX)).join("; ");
  const headerOverrides = new Map([["cookie", otherCookies || null]]);
  if (token !== "" && !hasToken(headers.get("authorization")) && mayUseCookie(initiator, headers)) {
    headerOverrides.set("authorization", `Bearer ${token}`);
  }
  return {
    get: (name) => headerOverrides.has(name) ? headerOverrides.get(name) ?? null : headers.get(name),
    forEach(callback) {
      headers.forEach((value, name) => headerOverrides.has(name) || callback(value, name));
      headerOverrides.forEach((value, name) => value === null || callback(value, name));
    },
  };
}

/** Returns a request with the headers of {@link headersWithCookieToken}. */
export function requestWithCookieToken(request: SharedBodyRequest, page: Page): SharedBodyRequest {
  const { headers } = request;
  if (!headers.get("cookie")?.includes(COOKIE_PREFIX)) return request;
  const { method, url, path } = request;
  return {
    method,
    url,
    ...path !== undefined && { path },
    headers: headersWithCookieToken(headers, page),
    bodyUsed: request.bodyUsed,
    shared: request.shared,
    // Use getters, because hosts create the body and the signal only when they are first read.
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

/**
 * Whether the cookie's token may be used for a request that this page caused. `SameSite` is not enough: it withholds
 * the cookie from other sites, but not from other subdomains or ports of the same site.
 */
function mayUseCookie(page: Page, headers: BareHeaders): boolean {
  if (page !== "own" && page !== "allowed") return page === "unknown";
  return headers.get("origin") !== null || headers.get("sec-fetch-site") !== "cross-site";
}
