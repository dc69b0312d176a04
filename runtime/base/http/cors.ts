/**
 * Decides which web pages may call a service. Browsers let any page send requests to any address, even to loopback, but
 * they add the page's origin to each request that does more than read. Source:
 * {@link https://fetch.spec.whatwg.org/#http-cors-protocol | Fetch, CORS protocol}.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";

/** The request headers that identify the web page that has sent a request. */
export interface PageHeaders {
  /** Returns a header's value; `null` if it is missing. The name must be in lower case. */
  get(name: string): string | null;
  /** The request that has these headers. @default {its URL is not known} */
  readonly request?: { readonly url: string };
}

/**
 * Returns the headers of a request. If the `Host` header is missing, the host is taken from the URL, because with
 * HTTP/2, Deno provides it only there.
 */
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
  /**
   * Host names of this server in addition to its IP addresses, without ports. `*.shop.example` stands for all
   * subdomains. @default {[]}
   */
  readonly hosts?: readonly string[] | undefined;
  /** Returns the `host:port` at which others reach this process, once it is known. */
  readonly advertised?: (() => string | undefined) | undefined;
  /**
   * Whether the platform routes by host name, so that a request for a foreign host name never reaches this program.
   * @default {false}
   */
  readonly routesByHost?: boolean | undefined;
  /** The name of the setting that lists the origins, for error messages. @default {"--server_cors (or the option cors)"} */
  readonly setting?: string | undefined;
  /** HTTP methods that pages may use. @default {"GET, POST"} */
  readonly methods?: string;
}

/**
 * Classifies the web page that has caused a request.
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
const PREFLIGHT_MAX_AGE = "7200";
const WILDCARD = "*";
const HOST_PATTERN = /^[\w.:[\]-]+$/;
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
  if (text === WILDCARD) return WILDCARD;
  const normalizedOrigin = String(text).trim().replace(/\/$/, "").toLowerCase();
  // Browser extensions and apps have their own schemes, such as `capacitor://localhost`.
  if (/^[a-z][a-z\d+.-]*:\/\/[^/?#@*\s,]+$/.test(normalizedOrigin)) {
    if (!/^https?:/.test(normalizedOrigin)) return normalizedOrigin;
    if (URL.canParse(normalizedOrigin)) return new URL(normalizedOrigin).origin;
  }
  throw new TypeError(
    `${from} must be origins, as https://app.example, or *: current value is ${JSON.stringify(text)}`,
  );
}

/**
 * Decides which pages may call, and returns the CORS headers for browsers.
 *
 * - Pages that this process serves itself are allowed. A page counts as such if its `Origin` matches the request's
 *   `Host`, and `Host` is an IP address, `localhost`, one of `hosts` or the advertised name. Other names are not
 *   trusted, because a foreign site can point its own name at 127.0.0.1. On a platform that routes by host name, every
 *   name is trusted.
 * - With `servesAnyHost`, a page on any other host name is allowed, but only for requests to exactly that host name.
 * - Pages of the configured origins are allowed.
 */
export class Cors {
  readonly #allowedOrigins: ReadonlySet<string>;
  readonly #getAdvertisedAddress: () => string | undefined;
  readonly #hosts: readonly string[];
  readonly #routesByHost: boolean;
  readonly #servesAnyHost: boolean;
  readonly #settingName: string;
  readonly #methods: string;
  /**
   * The last `Host` value that was found to name this server. Most requests have the same value, so the cache saves
   * parsing it.
   */
  #lastOwnHost: string | undefined;

  /**
   * @param site `servesAnyHost`: whether the `hosts` of `defineWeb` contain `*`. In a flag, `*` matches no host name.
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
    this.#hosts = hosts.filter((name) => name !== WILDCARD).map((name) => name.toLowerCase());
    this.#settingName = setting;
    this.#methods = methods;
    this.#allowedOrigins = new Set(origins.map((origin) => parseOrigin(origin)));
    this.#getAdvertisedAddress = advertised;
  }

  /**
   * Classifies the page that has caused a request. Every entry point uses this result to decide about CORS, the cookie
   * and WebSockets.
   */
  pageOf(method: string, headers: PageHeaders, origin: string | null = headers.get("origin")): Page {
    const fetchSiteHeader = headers.get("sec-fetch-site");
    // Browsers send no `Origin` for images, links and most requests that only read.
    const referrer = origin === null ? headers.get("referer") : null;
    if (origin === null && fetchSiteHeader === null && referrer === null) return "unknown";
    const url = (origin ?? referrer) === null ? null : URL.parse(origin ?? referrer!);
    const isSameOrigin = fetchSiteHeader === "same-origin" || fetchSiteHeader === "none" && origin === null;
    if (this.#isOwnPage(url, { host: headers.get("host"), isSameOrigin })) return "own";
    const isFromOtherSite = fetchSiteHeader !== null && !isSameOrigin;
    if (!isFromOtherSite && this.#servesAnyHost && isPageOfHost(url, { headers, isSameOrigin })) return "own";
    if (origin === null && isFromOtherSite && method !== "GET" && method !== "HEAD") return "embedding";
    if (this.#isConfiguredOrigin(origin ?? `${url?.protocol}//${url?.host}`)) return "allowed";
    if (origin === null && url !== null && this.#hosts.includes(url.host)) return "allowed";
    // With `*`, allow only requests without cookies. A request with the user's cookies is treated as a forgery, because
    // the browser would hide the response from the page anyway.
    if (this.#allowedOrigins.has(WILDCARD) && headers.get("cookie") === null) return "allowed";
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
   * Whether a request's `Host` is a name of this server. The check is needed because a foreign site can point its own
   * name at 127.0.0.1 (DNS rebinding), and its pages then send that name.
   */
  isOwnHost(host: string | null): boolean {
    if (host === this.#lastOwnHost) return true;
    if (host === null || !HOST_PATTERN.test(host)) return false;
    const isOwn = this.#isTrustedHostname(URL.parse(`http://${host}`)?.hostname ?? "");
    if (isOwn) this.#lastOwnHost = host;
    return isOwn;
  }

  /** Returns the error for a page that may not call. */
  refusal(headers: PageHeaders, id: string): MuonError {
    const pageOrigin = headers.get("origin") ?? URL.parse(headers.get("referer") ?? "")?.origin ?? "unknown";
    const hint = pageOrigin === "null"
      ? '. If it is your own page, serve it over HTTPS, or with the Referrer-Policy "same-origin"'
      : headers.get("sec-fetch-site") === "same-origin"
      ? ". If it is your own page, name its host, and let your proxy pass on the header Host"
      : headers.get("sec-fetch-dest") === "image"
      ? ". To let any site show this image, give the method the option crossSite"
      : "";
    const quotedPage = JSON.stringify(pageOrigin.slice(0, 200));
    return new MuonError(
      "permission_denied",
      `pages of ${quotedPage} may not call this service: name the origin with ${this.#settingName}${hint}`,
      { id, notProcessed: true },
    );
  }

  /**
   * Returns the headers that let a page read the response. If origins are configured, a request without an `Origin`
   * gets `Vary`. Otherwise a cache could serve that response to a page, which would not be allowed to read it.
   *
   * @param page The result of {@link Cors.pageOf}, if it is already known.
   */
  headers(
    origin: string | null,
    headers: PageHeaders,
    page?: Page,
  ): Readonly<Record<string, string>> | undefined {
    if (origin === null) return this.#allowedOrigins.size > 0 ? { vary: "origin" } : undefined;
    const allowsCredentials = this.#isConfiguredOrigin(origin) ||
      // Never treat the origin `null` as this server's own, because sandboxed pages of any site also have that origin.
      origin !== "null" && (page ?? this.pageOf("POST", headers, origin)) === "own";
    return allowsCredentials
      ? { "access-control-allow-origin": origin, "access-control-allow-credentials": "true", vary: "origin" }
      : {
        "access-control-allow-origin": WILDCARD,
        "access-control-expose-headers": WILDCARD,
        vary: "origin",
      };
  }

  /** Returns the headers for the response to a preflight request, in which a browser asks what a page may send. */
  preflight(headers: PageHeaders): Readonly<Record<string, string>> {
    const requestedHeaders = headers.get("access-control-request-headers");
    return {
      "access-control-allow-methods": this.#methods,
      // Repeat the requested names: `*` is no wildcard for requests with cookies, and never covers `authorization`.
      ...(requestedHeaders !== null && HEADER_NAMES.test(requestedHeaders)
        ? { "access-control-allow-headers": requestedHeaders }
        : {}),
      "access-control-max-age": PREFLIGHT_MAX_AGE,
    };
  }

  #isConfiguredOrigin(origin: string): boolean {
    return this.#allowedOrigins.has(origin) || this.#allowedOrigins.has(origin.toLowerCase());
  }

  #isOwnPage(
    page: URL | null,
    { host, isSameOrigin }: { readonly host: string | null; readonly isSameOrigin: boolean },
  ): boolean {
    if (!this.isOwnHost(host)) return false;
    // Trust the browser's `same-origin` over a comparison of the headers: a proxy may have changed the port, and
    // `no-referrer` turns a form's `Origin` into `null`.
    if (isSameOrigin) return page === null || this.#isTrustedHostname(page.hostname);
    return page !== null && /^https?:$/.test(page.protocol) &&
      (page.host === host || URL.parse(`${page.protocol}//${host}`)?.host === page.host);
  }

  #isTrustedHostname(hostname: string): boolean {
    if (this.#routesByHost) return true;
    if (hostname === "localhost" || hostname.startsWith("[") || /^[\d.]+$/.test(hostname)) return true;
    const name = this.#getAdvertisedAddress()?.replace(/:\d+$/, "").toLowerCase();
    return name === hostname ||
      this.#hosts.some((ownHost) =>
        ownHost.startsWith("*.") ? hostname.endsWith(ownHost.slice(1)) : ownHost === hostname
      );
  }
}

/** Whether a text is exactly a host name or an IP address, with an optional port. */
export function isHost(text: string): boolean {
  return HOST_PATTERN.test(text) && URL.canParse(`http://${text}`);
}

/**
 * Whether a page has exactly the origin that its request is sent to. The page's host name alone proves nothing, because
 * anybody can register a name.
 */
function isPageOfHost(
  page: URL | null,
  { headers, isSameOrigin }: { readonly headers: PageHeaders; readonly isSameOrigin: boolean },
): boolean {
  if (page === null) return isSameOrigin;
  const targetUrl = URL.parse(`${page.protocol}//${headers.get("host")}`);
  // If the browser says `same-origin`, compare only the host names. The browser has checked the scheme and the port,
  // which a proxy may have changed.
  if (isSameOrigin) return targetUrl?.hostname === page.hostname;
  if (targetUrl?.host !== page.host) return false;
  // Find the request's scheme elsewhere, because `Host` has none. Trusting `X-Forwarded-Proto` is safe: a forged value
  // can only get its own request refused.
  const hasTls = headers.request?.url.startsWith("https:") ||
    /^(?:https|wss)/i.test(headers.get("x-forwarded-proto") ?? "");
  return page.protocol === "https:" || page.protocol === "http:" && !hasTls;
}

/**
 * Adds the list of headers that a page may read. Only responses to requests with cookies need the list, because `*` is
 * not a wildcard for them.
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
