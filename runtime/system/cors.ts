/**
 * Decides which web pages may call a service. Browsers let any page send requests to any address, even to loopback.
 * They add the page's origin to each request that does more than read.
 * Source: {@link https://fetch.spec.whatwg.org/#http-cors-protocol | Fetch, CORS protocol}.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";

/** Request headers that identify the page. */
export interface PageHeaders {
  /** Returns a header's value; `null` if it is missing. The name must be in lower case. */
  get(name: string): string | null;
  /** The request that has these headers. @default {its URL is not known} */
  readonly request?: { readonly url: string };
}

/** Returns the headers of a request. With HTTP/2, Deno provides the host only in the URL, so it is read from there. */
export function pageHeaders(request: { readonly headers: PageHeaders; readonly url: string }): PageHeaders {
  return {
    request,
    get: (name) =>
      request.headers.get(name) ?? (name === "host" ? URL.parse(request.url)?.host ?? null : null),
  };
}

/** Options of {@link Cors}. */
export interface CorsOptions {
  /** Origins whose pages may call, such as `https://app.example`. `*` allows all pages, but no cookies. */
  readonly origins: readonly string[];
  /** Names of this server besides its addresses, without ports. `*.shop.example` stands for all subdomains. @default {[]} */
  readonly hosts?: readonly string[] | undefined;
  /** Returns the `host:port` at which others reach this process, once it is known. */
  readonly advertised?: (() => string | undefined) | undefined;
  /** Whether the platform routes by host name, so that a foreign name never reaches this program. @default {false} */
  readonly routesByHost?: boolean | undefined;
  /** The setting that names origins, for errors. @default {"--server_cors (or the option cors)"} */
  readonly setting?: string;
  /** HTTP methods that pages may use. @default {"GET, POST"} */
  readonly methods?: string;
}

/**
 * Whose page has caused a request.
 *
 * - `own`: a page of this server, or an address that the user has typed.
 * - `allowed`: a page of a configured origin.
 * - `unknown`: the request has no sign of a foreign page. Programs send such requests.
 * - `link`: the user has followed a link on a foreign page.
 * - `embedding`: a foreign page loads an image, a script or a frame, and cannot read the response.
 * - `foreign`: a form, a script or a WebSocket of a foreign page.
 */
export type Page = "own" | "allowed" | "unknown" | "link" | "embedding" | "foreign";

/** How long a browser caches the response to a preflight request, in seconds. */
const MAX_AGE = "7200";
const ALL = "*";
const HOST = /^[\w.:[\]-]+$/;
const HEADER_NAMES = /^[\w!#$%&'*+.^`|~, \t-]{1,4096}$/;

/**
 * Returns an origin as browsers write it: in lower case, without a default port.
 *
 * @param text `https://app.example`, or `*`.
 * @param from Name of the setting, for the error.
 * @throws {TypeError} If the text is not an origin, for example because it has a path or no scheme.
 *
 * @example
 * ```ts
 * parseOrigin("https://App.example:443/"); // "https://app.example"
 * ```
 */
export function parseOrigin(text: string, from = "cors"): string {
  if (text === ALL) return ALL;
  const bare = String(text).trim().replace(/\/$/, "").toLowerCase();
  // Browser extensions and apps have their own schemes, such as `capacitor://localhost`.
  if (/^[a-z][a-z\d+.-]*:\/\/[^/?#@*\s,]+$/.test(bare)) {
    if (!/^https?:/.test(bare)) return bare;
    if (URL.canParse(bare)) return new URL(bare).origin;
  }
  throw new TypeError(
    `${from} must be origins, as https://app.example, or *: current value is ${JSON.stringify(text)}`,
  );
}

/**
 * Decides which pages may call, and returns the CORS headers for browsers.
 *
 * - Pages that this process serves itself are allowed: their `Origin` matches the request's `Host`, and `Host` is an IP
 *   address, `localhost`, one of `hosts` or the advertised name. Other names are not trusted, because a foreign site can point its own
 *   name at 127.0.0.1. On a platform that routes by host name, every name is trusted.
 * - With `servesAnyHost`, a page of another name is allowed for the requests to exactly that name.
 * - Pages of the configured origins are allowed.
 */
export class Cors {
  readonly #named: ReadonlySet<string>;
  readonly #advertised: () => string | undefined;
  readonly #hosts: readonly string[];
  readonly #routesByHost: boolean;
  readonly #servesAnyHost: boolean;
  readonly #setting: string;
  readonly #methods: string;
  /** The last `Host` that was ours. Most requests have the same, which saves parsing it. */
  #ownHost: string | undefined;

  /**
   * @param site `servesAnyHost`: whether the `hosts` of `defineWeb` have `*`. In a flag, `*` matches no name.
   * @throws {TypeError} If an origin is invalid.
   */
  constructor({
    origins,
    hosts = [],
    advertised = () => undefined,
    routesByHost = false,
    setting = "--server_cors (or the option cors)",
    methods = "GET, POST",
  }: CorsOptions, { servesAnyHost = false }: { readonly servesAnyHost?: boolean | undefined } = {}) {
    this.#servesAnyHost = servesAnyHost;
    this.#routesByHost = routesByHost;
    this.#hosts = hosts.filter((name) => name !== ALL).map((name) => name.toLowerCase());
    this.#setting = setting;
    this.#methods = methods;
    this.#named = new Set(origins.map((origin) => parseOrigin(origin)));
    this.#advertised = advertised;
  }

  /** Returns whose page has caused a request. Every door decides by this verdict, for CORS, the cookie and sockets. */
  pageOf(method: string, headers: PageHeaders, origin: string | null = headers.get("origin")): Page {
    const site = headers.get("sec-fetch-site");
    // Browsers send no `Origin` for images, links and most requests that only read.
    const referrer = origin === null ? headers.get("referer") : null;
    if (origin === null && site === null && referrer === null) return "unknown";
    const url = (origin ?? referrer) === null ? null : URL.parse(origin ?? referrer!);
    const isSameOrigin = site === "same-origin" || site === "none" && origin === null;
    if (this.#isOwnPage(url, { host: headers.get("host"), isSameOrigin })) return "own";
    const isFromOtherSite = site !== null && !isSameOrigin;
    if (!isFromOtherSite && this.#servesAnyHost && isPageOfHost(url, { headers, isSameOrigin })) return "own";
    if (origin === null && isFromOtherSite && method !== "GET" && method !== "HEAD") return "embedding";
    if (this.#isKnown(origin ?? `${url?.protocol}//${url?.host}`)) return "allowed";
    if (origin === null && url !== null && this.#hosts.includes(url.host)) return "allowed";
    // With `*`, a request with the user's cookies is treated as a forgery: the browser would hide the response from the
    // page.
    if (this.#named.has(ALL) && headers.get("cookie") === null) return "allowed";
    if (origin !== null) return "foreign";
    if (!isFromOtherSite) return "unknown";
    // A navigation that a service worker passes on has the destination `empty`.
    const isLink = method === "GET" && headers.get("sec-fetch-mode") === "navigate" &&
      ["document", "empty"].includes(headers.get("sec-fetch-dest")!);
    return isLink ? "link" : "embedding";
  }

  /**
   * Whether a page may call.
   *
   * @param origin The request's `Origin`; `null` if the request is not from a page, or only reads.
   * @param headers The request's headers.
   */
  allows(origin: string | null, headers: PageHeaders): boolean {
    return origin === null || this.pageOf("POST", headers, origin) !== "foreign";
  }

  /**
   * Whether a request's `Host` is a name of this server. A foreign site can point its own name at 127.0.0.1, and its pages
   * then send that name.
   */
  isOwnHost(host: string | null): boolean {
    if (host === this.#ownHost) return true;
    if (host === null || !HOST.test(host)) return false;
    const isOwn = this.#isTrusted(URL.parse(`http://${host}`)?.hostname ?? "");
    if (isOwn) this.#ownHost = host;
    return isOwn;
  }

  /** Returns the error for a page that may not call. */
  refusal(headers: PageHeaders, id: string): MuonError {
    const page = headers.get("origin") ?? URL.parse(headers.get("referer") ?? "")?.origin ?? "unknown";
    const hint = headers.get("sec-fetch-site") === "same-origin"
      ? ". If it is your own page, name its host, and let your proxy pass on the header Host"
      : headers.get("origin") === null
      ? ". To let any site embed the response, for example as an image, give the method the option crossSite"
      : "";
    const shown = JSON.stringify(page.slice(0, 200));
    return new MuonError(
      "permission_denied",
      `pages of ${shown} may not call this service: name the origin with ${this.#setting}${hint}`,
      { id, notProcessed: true },
    );
  }

  /**
   * Returns the headers that let a page read the response. If origins are configured, a request without a page gets
   * `Vary`, or a cache would give its response to a page, which could not read it.
   *
   * @param page The verdict of {@link Cors.pageOf}, if it is known already.
   */
  headers(
    origin: string | null,
    headers: PageHeaders,
    page?: Page,
  ): Readonly<Record<string, string>> | undefined {
    if (origin === null) return this.#named.size > 0 ? { vary: "origin" } : undefined;
    const known = this.#isKnown(origin) ||
      // Sandboxed pages of any site have the origin `null`, too.
      origin !== "null" && (page ?? this.pageOf("POST", headers, origin)) === "own";
    return known
      ? { "access-control-allow-origin": origin, "access-control-allow-credentials": "true", vary: "origin" }
      : { "access-control-allow-origin": ALL, "access-control-expose-headers": ALL, vary: "origin" };
  }

  /** Returns the headers for the response to a preflight request, in which a browser asks what a page may send. */
  preflight(headers: PageHeaders): Readonly<Record<string, string>> {
    const asked = headers.get("access-control-request-headers");
    return {
      "access-control-allow-methods": this.#methods,
      // Repeat the requested names: `*` is no wildcard for requests with cookies, and never covers `authorization`.
      ...(asked !== null && HEADER_NAMES.test(asked) ? { "access-control-allow-headers": asked } : {}),
      "access-control-max-age": MAX_AGE,
    };
  }

  #isKnown(origin: string): boolean {
    return this.#named.has(origin) || this.#named.has(origin.toLowerCase());
  }

  #isOwnPage(
    page: URL | null,
    { host, isSameOrigin }: { readonly host: string | null; readonly isSameOrigin: boolean },
  ): boolean {
    if (!this.isOwnHost(host)) return false;
    // The browser knows best. A proxy may have changed the port, and `no-referrer` turns a form's `Origin` into `null`.
    if (isSameOrigin) return page === null || this.#isTrusted(page.hostname);
    return page !== null && /^https?:$/.test(page.protocol) &&
      (page.host === host || URL.parse(`${page.protocol}//${host}`)?.host === page.host);
  }

  #isTrusted(hostname: string): boolean {
    if (this.#routesByHost) return true;
    if (hostname === "localhost" || hostname.startsWith("[") || /^[\d.]+$/.test(hostname)) return true;
    const name = this.#advertised()?.replace(/:\d+$/, "").toLowerCase();
    return name === hostname ||
      this.#hosts.some((own) => own.startsWith("*.") ? hostname.endsWith(own.slice(1)) : own === hostname);
  }
}

/** Whether a text is a name or an address with an optional port, and nothing else. */
export function isHost(text: string): boolean {
  return HOST.test(text) && URL.canParse(`http://${text}`);
}

/** Whether a page has the very origin that its request goes to. Its name alone proves nothing, as anybody can have a name. */
function isPageOfHost(
  page: URL | null,
  { headers, isSameOrigin }: { readonly headers: PageHeaders; readonly isSameOrigin: boolean },
): boolean {
  if (page === null) return isSameOrigin;
  const called = URL.parse(`${page.protocol}//${headers.get("host")}`);
  // The browser knows the scheme and the port, which a proxy may have changed.
  if (isSameOrigin) return called?.hostname === page.hostname;
  if (called?.host !== page.host) return false;
  // `Host` has no scheme. A forged `X-Forwarded-Proto` can only get its own request refused.
  const hasTls = headers.request?.url.startsWith("https:") ||
    /^(?:https|wss)/i.test(headers.get("x-forwarded-proto") ?? "");
  return page.protocol === "https:" || page.protocol === "http:" && !hasTls;
}

/**
 * Adds the list of headers that a page may read. Only responses to requests with cookies need it: `*` is no wildcard
 * there.
 *
 * @param headers All headers of the response. The list is added to them.
 */
export function exposeHeaders(headers: Record<string, string>): void {
  if (headers["access-control-allow-credentials"] === undefined) return;
  const names = Object.keys(headers).filter((name) =>
    name !== "vary" && name !== "content-type" && !name.startsWith("access-control-")
  );
  if (names.length > 0) headers["access-control-expose-headers"] = names.join(", ");
}
