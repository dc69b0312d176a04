/**
 * Protects the servers of `muon web`, `api`, `mcp` and `sidecar` against requests from foreign web pages. A server that
 * has no secret is also protected against other machines.
 *
 * Any page that is open in a browser can send requests to `http://127.0.0.1`. Four checks block such requests:
 *
 * 1. `Host` must be a name of this server. This stops DNS rebinding: a page whose name was pointed at 127.0.0.1 still
 *    sends that name.
 * 2. `Origin` must be this server's or an allowed origin, and `Sec-Fetch-Site` must not be foreign. The exceptions are
 *    a link that a person follows, and a resource that an allowed page embeds.
 * 3. A request that writes must be JSON, unless the server allows other content types. Browsers send JSON to another
 *    origin only after a preflight request, which is refused.
 * 4. On an address other than loopback, a request needs a token or a client certificate.
 *
 * `Cors` compares hosts and origins, as at a public port. Unlike a public port, a guard refuses to be embedded.
 *
 * @module
 */

import { createHash, timingSafeEqual } from "node:crypto";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { isLoopback } from "../../runtime/base/system/host_port.ts";
import { isIpHost } from "../../runtime/base/system/tls_options.ts";
import { httpStatus, type Status } from "../../mod.ts";
import { PAGE_HEADERS, withPagePolicy } from "../../web/routing/page_policy.ts";
import { Cors, isHost, pageHeaders } from "../../runtime/base/http/cors.ts";
import type { BareAnswer } from "../../runtime/base/http/host.ts";

/** How long a browser retains the cookie with the token, in seconds. */
const TOKEN_COOKIE_MAX_AGE = 30 * 24 * 3600;

/** Options that decide which requests a {@link Guard} accepts. */
export interface GuardOptions {
  /** The server's name, which is the prefix of its flags: `web` has `--web_address`, `--web_host` and `--web_token`. */
  readonly name: string;
  /**
   * The host names that the server accepts in addition to its addresses, without a port, such as `dash.example.com`.
   * @default {[]}
   */
  readonly hosts?: readonly string[];
  /** Whether any host name is accepted, because the `hosts` of the server's site include `*`. @default {false} */
  readonly servesAnyHost?: boolean | undefined;
  /**
   * The origins whose pages may call the server, such as `https://app.example.com`. `*` allows all origins, but without
   * cookies. The handler adds the CORS headers to its responses.
   *
   * @default {[]}
   */
  readonly origins?: readonly string[];
  /** The content types that are allowed in requests that write. `*` allows any type. @default {["application/json"]} */
  readonly types?: readonly string[];
  /** A secret that each request must present. @default {none} */
  readonly token?: string | undefined;
  /**
   * The flag that turns on authentication, to name in error messages. `null` if the server has no such flag.
   * @default {`--NAME_token`}
   */
  readonly authFlag?: string | null;
  /** Whether the handler authenticates callers itself, so that no token is needed. @default {false} */
  readonly authenticates?: boolean;
  /**
   * Whether the handler responds to CORS preflight requests itself. Preflights carry no token, so they are let through
   * without one. @default {false}
   */
  readonly preflights?: boolean;
  /**
   * Whether the server is the dashboard, which a proxy may serve at another port or below a path. The dashboard's
   * handler accepts only JSON, accepts no WebSocket, and sends no CORS headers.
   *
   * @default {false}
   */
  readonly isDashboard?: boolean;
  /**
   * Set if the handler is an HTTP entry point that checks the origin of pages itself, once it knows the route. With
   * `web`, the handler also chooses all the headers of its responses.
   *
   * @default {the guard checks origins and adds the security headers}
   */
  readonly door?: "gateway" | "web" | undefined;
}

/** The parts of a request that a guard reads. */
export interface GuardedRequest {
  /** HTTP method. */
  readonly method: string;
  /** The full URL. */
  readonly url: string;
  /** The request's headers. */
  readonly headers: {
    /** Returns a header's value; `null` if it is missing. */
    get(name: string): string | null;
  };
}

/**
 * Refuses requests that fail the host, origin, content type or token checks, and adds security headers to responses.
 *
 * @example
 * ```ts
 * const guard = new Guard({ name: "web", local: true });
 * const response = guard.refuse(request) ?? guard.protect(await handle(request));
 * ```
 */
export class Guard {
  readonly #hostNames: ReadonlySet<string>;
  readonly #corsPolicy: Cors;
  readonly #checksOrigins: boolean;
  readonly #allowedContentTypes: ReadonlySet<string>;
  readonly #token: string | undefined;
  readonly #isLocal: boolean;
  readonly #servesAnyHost: boolean;
  readonly #handlerAuthenticates: boolean;
  readonly #handlesPreflights: boolean;
  /** Whether the server has a flag for allowing the origins of other pages. */
  readonly #hasCorsFlag: boolean;
  readonly #name: string;
  readonly #authFlag: string | null;
  readonly #isDashboard: boolean;

  /** @param options `local` means that only this machine can reach the server. */
  constructor(
    {
      name,
      local,
      hosts = [],
      servesAnyHost = false,
      origins,
      types = ["application/json"],
      token,
      authFlag,
      authenticates = false,
      preflights = false,
      isDashboard = false,
      door,
    }:
      & GuardOptions
      & {
        readonly local: boolean;
      },
  ) {
    this.#name = name;
    this.#authFlag = authFlag === undefined ? `--${name}_token` : authFlag;
    this.#isLocal = local;
    this.#servesAnyHost = servesAnyHost;
    this.#isDashboard = isDashboard;
    this.#handlerAuthenticates = authenticates;
    this.#handlesPreflights = preflights;
    this.#hasCorsFlag = origins !== undefined;
    this.#hostNames = new Set(hosts.map((name) => name.toLowerCase()));
    this.#corsPolicy = new Cors({ origins: origins ?? [], hosts });
    this.#checksOrigins = door === undefined;
    this.#allowedContentTypes = new Set(types);
    this.#token = token;
  }

  /**
   * Checks a request. Returns `undefined` if the request may pass, and otherwise a response that refuses it or that
   * signs a browser in.
   */
  refuse(request: GuardedRequest): Response | undefined {
    const { method, headers } = request;
    const requestHeaders = pageHeaders(request);
    const hostHeader = requestHeaders.get("host") ?? "";
    const host = isHost(hostHeader) ? new URL(`http://${hostHeader}`) : undefined;
    if (host === undefined || !this.#isOwnHost(host)) {
      const hostName = host?.hostname ?? "";
      return refusalResponse(
        "permission_denied",
        `this server has another name than ${
          JSON.stringify(hostName.slice(0, 200))
        }: open it by its address, ` +
          `or allow the name with --${this.#name}_host`,
      );
    }
    const pageVerdict = this.#checksOrigins ? this.#corsPolicy.pageOf(method, requestHeaders) : undefined;
    if ((pageVerdict === "foreign" && !this.#isProxiedPage(headers)) || pageVerdict === "embedding") {
      const pageOrigin = headers.get("origin") ?? URL.parse(headers.get("referer") ?? "")?.origin ??
        "another site";
      return refusalResponse(
        "permission_denied",
        `pages of ${JSON.stringify(pageOrigin.slice(0, 200))} may not use this server` +
          (this.#hasCorsFlag ? `: allow them with --${this.#name}_cors` : "") +
          (headers.get("sec-fetch-site") === "same-origin"
            ? ". If it is your own page, let your proxy pass on the header Host"
            : ""),
      );
    }
    const isWrite = method !== "GET" && method !== "HEAD" && method !== "OPTIONS";
    const contentType = headers.get("content-type")?.split(";", 1)[0]?.trim().toLowerCase();
    if (isWrite && !this.#allowedContentTypes.has("*") && !this.#allowedContentTypes.has(contentType ?? "")) {
      return refusalResponse(
        "invalid_argument",
        `a ${method} request must have the content-type ${[...this.#allowedContentTypes].join(" or ")}`,
        415,
      );
    }
    if (this.#handlesPreflights && method === "OPTIONS" && headers.get("origin") !== null) return undefined;
    return this.#token === undefined
      ? this.#refuseIfProxied(headers)
      : this.#checkToken(request, { host, token: this.#token });
  }

  /**
   * Adds security headers to a response. They keep other pages from using the response, and restrict a page to its own
   * files.
   */
  protect(response: Response, request?: GuardedRequest): Response {
    const headers = new Headers(response.headers);
    const securityHeaders = { ...PAGE_HEADERS, ...this.#embeddingHeaders(request) };
    for (const [name, value] of Object.entries(securityHeaders)) {
      if (!headers.has(name)) headers.set(name, value);
    }
    const { status, statusText, body } = response;
    return new Response(body, { status, statusText, headers });
  }

  /**
   * Like {@link Guard.protect}, for a response that is not a web `Response` yet. A response that is not a page gets
   * fewer headers.
   */
  protectAnswer(response: BareAnswer, request?: GuardedRequest): BareAnswer {
    return withPagePolicy(response, this.#embeddingHeaders(request));
  }

  /** Returns the header that lets an allowed page embed the response, such as an image or a video. */
  #embeddingHeaders(request: GuardedRequest | undefined): Readonly<Record<string, string>> | undefined {
    const isEmbedded = (request?.method === "GET" || request?.method === "HEAD") &&
      this.#corsPolicy.pageOf(request.method, pageHeaders(request)) === "allowed";
    return isEmbedded ? { "cross-origin-resource-policy": "cross-origin" } : undefined;
  }

  /**
   * Whether a request seems to come from the dashboard's own page behind a proxy. A simple proxy replaces `Host`, and
   * over `http://` a browser sends no `Sec-Fetch-Site`, so only the host name in `Origin` can be checked. A page on
   * another port of that host passes too, but gains nothing: its browser neither sends JSON nor shows it the response.
   */
  #isProxiedPage(headers: GuardedRequest["headers"]): boolean {
    return this.#isDashboard && headers.get("sec-fetch-site") === null &&
      this.#hostNames.has(URL.parse(headers.get("origin") ?? "")?.hostname ?? "");
  }

  /**
   * Whether a host is one of this server's names. A server on loopback accepts an IP address only if it is a loopback
   * address or is listed in `hosts`.
   */
  #isOwnHost({ host, hostname }: URL): boolean {
    if (!this.#isLocal || !isIpHost(hostname)) return this.#servesAnyHost || this.#corsPolicy.isOwnHost(host);
    return isLoopback(hostname.replace(/^\[(.*)\]$/, "$1")) || this.#hostNames.has(hostname);
  }

  /**
   * Refuses a request that came through a proxy, if the server is on loopback and has no authentication. Otherwise
   * everyone who passes the proxy could call, because they all seem to be on this machine.
   */
  #refuseIfProxied(headers: GuardedRequest["headers"]): Response | undefined {
    if (!this.#isLocal || this.#handlerAuthenticates) return undefined;
    if (headers.get("forwarded") === null && headers.get("x-forwarded-for") === null) return undefined;
    return refusalResponse(
      "unauthenticated",
      this.#authFlag === null
        ? "this server is only for this machine, and cannot be used behind a proxy"
        : `behind a proxy this server needs to know who calls: start it with ${this.#authFlag}`,
    );
  }

  #checkToken(
    { url, method, headers }: GuardedRequest,
    { host, token }: { readonly host: URL; readonly token: string },
  ): Response | undefined {
    // Put the port in the cookie's name, because browsers send a host's cookies to all of its ports.
    const cookieName = `muon_${this.#name}_${host.port}`;
    const cookieValue = encodeURIComponent(token);
    const bearerToken = headers.get("authorization")?.match(/^Bearer (.+)$/i)?.[1];
    const cookies = headers.get("cookie")?.split("; ") ?? [];
    if (bearerToken !== undefined && secretsEqual(bearerToken, token)) return undefined;
    const { pathname, search, searchParams, protocol } = new URL(url);
    // For the dashboard, use a relative location and set no cookie path: only the browser knows the path below which a
    // proxy serves it, and the browser limits the cookie to that path.
    const isRelative = this.#isDashboard && pathname === "/";
    const location = isRelative ? "./" : pathname.replace(/^\/+/, "/");
    const isSecure = protocol === "https:" || headers.get("x-forwarded-proto")?.startsWith("https") === true;
    const cookieHeader = (value: string, maxAge: number) => ({
      "set-cookie": [
        `${cookieName}=${value}`,
        ...isRelative ? [] : ["Path=/"],
        "HttpOnly",
        "SameSite=Lax",
        `Max-Age=${maxAge}`,
        ...isSecure ? ["Secure"] : [],
      ].join("; "),
    });
    if (isRelative && method === "POST" && searchParams.has("sign_out")) {
      return Response.json(null, { headers: cookieHeader("", 0) });
    }
    // Also read `+` as itself, because people paste a token into a link without encoding it.
    const queryTokens = method === "GET"
      ? [search, search.replaceAll("+", "%2B")].flatMap((query) =>
        new URLSearchParams(query).get("token") ?? []
      )
      : [];
    // Redirect after any token, so that it does not stay in the address bar, where others could see it.
    if (queryTokens.some((each) => secretsEqual(each, token))) {
      return new Response(null, {
        status: 303,
        headers: { location, ...cookieHeader(cookieValue, TOKEN_COOKIE_MAX_AGE) },
      });
    }
    if (cookies.some((each) => secretsEqual(each, `${cookieName}=${cookieValue}`))) return undefined;
    if (headers.get("accept")?.includes("text/html") !== true) {
      return refusalResponse("unauthenticated", "this server needs its token: authorization: Bearer TOKEN");
    }
    if (queryTokens.length > 0) {
      return new Response(null, { status: 303, headers: { location: `${location}?wrong_token` } });
    }
    return new Response(signInPage(searchParams.has("wrong_token")), {
      status: 401,
      headers: { "content-type": "text/html; charset=utf-8" },
    });
  }
}

function signInPage(wasTokenWrong: boolean): string {
  return `<!doctype html><html lang="en"><meta charset="utf-8"><title>muon</title>
<meta name="viewport" content="width=device-width"><meta name="color-scheme" content="light dark">
<h1>muon</h1><form><label>Token <input name="token" type="password" required autofocus></label> <button>Sign in</button></form>
${wasTokenWrong ? '<p role="alert"><b>That token is wrong.</b></p>' : ""}
<p>It is in the link that the command has printed, unless you have set it yourself.</p></html>`;
}

/** Compares secrets in constant time, so that timing reveals nothing about them. */
function secretsEqual(a: string, b: string): boolean {
  const hash = (text: string) => createHash("sha256").update(text).digest();
  return timingSafeEqual(hash(a), hash(b));
}

function refusalResponse(status: Status, detail: string, code?: number): Response {
  const error = new MuonError(status, detail, { id: "muon.guard" });
  return Response.json(error, { status: code ?? httpStatus(error) });
}
