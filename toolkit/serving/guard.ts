/**
 * Keeps foreign web pages out of the servers of `muon web`, `api`, `mcp` and `sidecar`, and other machines out of those
 * that have no secret.
 *
 * Any page that a browser has open can send requests to `http://127.0.0.1`. Four checks stop it:
 *
 * 1. `Host` must be a name of this server. A page whose own name was pointed at 127.0.0.1 (DNS rebinding) sends its own.
 * 2. `Origin` must be the same or allowed, and `Sec-Fetch-Site` must not be foreign, except for a link that a person
 *    follows, and for what an allowed page embeds.
 * 3. What writes must be JSON, unless the server names other types. Browsers send JSON to another origin only after a
 *    preflight request, which is refused.
 * 4. Beyond loopback, a request needs a token or a client certificate.
 *
 * @module
 */

import { createHash, timingSafeEqual } from "node:crypto";
import { MuonError } from "../../runtime/model/errors.ts";
import { isLoopback } from "../../runtime/system/host_port.ts";
import { httpStatus, type Status } from "../../mod.ts";
import { PAGE_HEADERS, withPagePolicy } from "../../web/routing/page_policy.ts";
import { Cors, pageHeaders } from "../../runtime/system/cors.ts";
import type { BareAnswer } from "../../runtime/system/host.ts";

/** How long a browser remembers the token, in s. */
const REMEMBERED = 30 * 24 * 3600;

/** Who may send requests. */
export interface GuardOptions {
  /** Name of the server, with which its flags begin: `web` has `--web_address`, `--web_host` and `--web_token`. */
  readonly name: string;
  /** Names of this server beside its addresses, without a port, such as `dash.example.com`. @default {[]} */
  readonly hosts?: readonly string[];
  /** Whether every name is served, because the `hosts` of its site have `*`. @default {false} */
  readonly servesAnyHost?: boolean | undefined;
  /**
   * Origins whose pages may call, such as `https://app.example.com`; `*`: all, without cookies. The handler answers them
   * with CORS headers.
   *
   * @default {[]}
   */
  readonly origins?: readonly string[];
  /** Media types of requests that write; `*`: any. @default {["application/json"]} */
  readonly types?: readonly string[];
  /** A secret that each request must show. @default {none} */
  readonly token?: string | undefined;
  /** The flag with which the server learns who calls, for errors; `null`: it has none. @default {`--NAME_token`} */
  readonly authFlag?: string | null;
  /** Whether the handler finds out by itself who calls, so that no token is needed. @default {false} */
  readonly authenticates?: boolean;
  /** Whether the handler answers CORS preflights itself. They carry no token, and so pass without. @default {false} */
  readonly preflights?: boolean;
  /**
   * Whether the server is the dashboard, which a proxy may serve at another port or below a path. Its handler takes
   * only JSON, no WebSocket, and sends no CORS headers.
   *
   * @default {false}
   */
  readonly isDashboard?: boolean;
  /**
   * Set if the handler is a front door, which decides about pages when it knows the route. With `web`, the door also
   * chooses all headers of its responses.
   *
   * @default {the guard does both}
   */
  readonly door?: "gateway" | "web" | undefined;
}

/** What a guard reads of a request. */
export interface GuardedRequest {
  /** HTTP method. */
  readonly method: string;
  /** Full URL. */
  readonly url: string;
  /** Its headers. */
  readonly headers: {
    /** Returns a header's value; `null` if it is missing. */
    get(name: string): string | null;
  };
}

/**
 * Checks requests.
 *
 * @example
 * ```ts
 * const guard = new Guard({ name: "web", local: true });
 * const response = guard.refuse(request) ?? guard.protect(await handle(request));
 * ```
 */
export class Guard {
  readonly #names: ReadonlySet<string>;
  readonly #cors: Cors;
  readonly #checksPages: boolean;
  readonly #types: ReadonlySet<string>;
  readonly #token: string | undefined;
  readonly #local: boolean;
  readonly #servesAnyHost: boolean;
  readonly #authenticates: boolean;
  readonly #preflights: boolean;
  /** Whether the server has a flag for the origins of pages. */
  readonly #takesOrigins: boolean;
  readonly #name: string;
  readonly #authFlag: string | null;
  readonly #isDashboard: boolean;

  /** @param options `local`: whether only this machine can reach the server. */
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
    this.#local = local;
    this.#servesAnyHost = servesAnyHost;
    this.#isDashboard = isDashboard;
    this.#authenticates = authenticates;
    this.#preflights = preflights;
    this.#takesOrigins = origins !== undefined;
    this.#names = new Set(hosts.map((name) => name.toLowerCase()));
    this.#cors = new Cors({ origins: origins ?? [], hosts });
    this.#checksPages = door === undefined;
    this.#types = new Set(types);
    this.#token = token;
  }

  /** Returns the response that refuses a request, or that signs a browser in; `undefined`: the request may pass. */
  refuse(request: GuardedRequest): Response | undefined {
    const { method, headers } = request;
    const host = hostOf(request);
    if (host === undefined || !this.#isOwn(host)) {
      const name = host?.hostname ?? "";
      return refusal(
        "permission_denied",
        `this server has another name than ${JSON.stringify(name.slice(0, 200))}: open it by its address, ` +
          `or allow the name with --${this.#name}_host`,
      );
    }
    const verdict = this.#checksPages ? this.#cors.pageOf(method, pageHeaders(request)) : undefined;
    if ((verdict === "foreign" && !this.#isProxiedPage(headers)) || verdict === "embedding") {
      const page = headers.get("origin") ?? URL.parse(headers.get("referer") ?? "")?.origin ?? "another site";
      return refusal(
        "permission_denied",
        `pages of ${JSON.stringify(page.slice(0, 200))} may not use this server` +
          (this.#takesOrigins ? `: allow them with --${this.#name}_cors` : "") +
          (headers.get("sec-fetch-site") === "same-origin"
            ? ". If it is your own page, let your proxy pass on the header Host"
            : ""),
      );
    }
    const writes = method !== "GET" && method !== "HEAD" && method !== "OPTIONS";
    const type = headers.get("content-type")?.split(";", 1)[0]?.trim().toLowerCase();
    if (writes && !this.#types.has("*") && !this.#types.has(type ?? "")) {
      return refusal(
        "invalid_argument",
        `a ${method} request must have the content-type ${[...this.#types].join(" or ")}`,
        415,
      );
    }
    if (this.#preflights && method === "OPTIONS" && headers.get("origin") !== null) return undefined;
    return this.#token === undefined
      ? this.#refuseProxy(headers)
      : this.#askForToken(request, { host, token: this.#token });
  }

  /** Adds the headers that keep other pages away, and this page to its own files. */
  protect(response: Response, request?: GuardedRequest): Response {
    const headers = new Headers(response.headers);
    const own = { ...PAGE_HEADERS, ...this.#embedding(request) };
    for (const [name, value] of Object.entries(own)) if (!headers.has(name)) headers.set(name, value);
    const { status, statusText, body } = response;
    return new Response(body, { status, statusText, headers });
  }

  /** As {@link Guard.protect}, for a response that is not a web `Response` yet. What is no page needs fewer headers. */
  protectAnswer(answer: BareAnswer, request?: GuardedRequest): BareAnswer {
    return withPagePolicy(answer, this.#embedding(request));
  }

  /** Lets an allowed page load an image, a video or the like. */
  #embedding(request: GuardedRequest | undefined): Readonly<Record<string, string>> | undefined {
    const isEmbedded = (request?.method === "GET" || request?.method === "HEAD") &&
      this.#cors.pageOf(request.method, pageHeaders(request)) === "allowed";
    return isEmbedded ? { "cross-origin-resource-policy": "cross-origin" } : undefined;
  }

  /**
   * A plain proxy replaces `Host`, and over `http://` a browser does not say that a page is the server's own. A page on
   * another port of that name passes, too, but gains nothing: its browser neither sends JSON nor shows the response.
   */
  #isProxiedPage(headers: GuardedRequest["headers"]): boolean {
    return this.#isDashboard && headers.get("sec-fetch-site") === null &&
      this.#names.has(URL.parse(headers.get("origin") ?? "")?.hostname ?? "");
  }

  /** On loopback, no other address is a name of this server. */
  #isOwn({ host, hostname }: URL): boolean {
    const isAddress = hostname.startsWith("[") || /^[\d.]+$/.test(hostname);
    if (!this.#local || !isAddress) return this.#servesAnyHost || this.#cors.isOwnHost(host);
    return isLoopback(hostname.replace(/^\[(.*)\]$/, "$1")) || this.#names.has(hostname);
  }

  /** Without a token, everyone whom a proxy lets through could call: they all seem to be on this machine. */
  #refuseProxy(headers: GuardedRequest["headers"]): Response | undefined {
    if (!this.#local || this.#authenticates) return undefined;
    if (headers.get("forwarded") === null && headers.get("x-forwarded-for") === null) return undefined;
    return refusal(
      "unauthenticated",
      this.#authFlag === null
        ? "this server is only for this machine, and cannot be used behind a proxy"
        : `behind a proxy this server needs to know who calls: start it with ${this.#authFlag}`,
    );
  }

  #askForToken(
    { url, method, headers }: GuardedRequest,
    { host, token }: { readonly host: URL; readonly token: string },
  ): Response | undefined {
    // Browsers send the cookies of a host to all its ports.
    const cookie = `muon_${this.#name}_${host.port}`;
    const value = encodeURIComponent(token);
    const bearer = headers.get("authorization")?.match(/^Bearer (.+)$/i)?.[1];
    const cookies = headers.get("cookie")?.split("; ") ?? [];
    if (bearer !== undefined && same(bearer, token)) return undefined;
    if (cookies.some((each) => same(each, `${cookie}=${value}`))) return undefined;
    const { pathname, searchParams, protocol } = new URL(url);
    const typed = method === "GET" ? searchParams.get("token") : null;
    if (typed !== null && same(typed, token)) {
      // The token is not to stay in the address, where others see it.
      // Only the browser knows the path below which a proxy serves the dashboard, and limits the cookie to that path.
      const isRelative = this.#isDashboard && pathname === "/";
      return new Response(null, {
        status: 303,
        headers: {
          location: isRelative ? "./" : pathname.replace(/^\/+/, "/"),
          "set-cookie":
            `${cookie}=${value}; ${
              isRelative ? "" : "Path=/; "
            }HttpOnly; SameSite=Lax; Max-Age=${REMEMBERED}` +
            (protocol === "https:" ? "; Secure" : ""),
        },
      });
    }
    if (headers.get("accept")?.includes("text/html") !== true) {
      return refusal("unauthenticated", "this server needs its token: authorization: Bearer TOKEN");
    }
    return new Response(SIGN_IN, { status: 401, headers: { "content-type": "text/html; charset=utf-8" } });
  }
}

const SIGN_IN = `<!doctype html><html lang="en"><meta charset="utf-8"><title>muon</title>
<meta name="viewport" content="width=device-width"><meta name="color-scheme" content="light dark">
<h1>muon</h1><form><label>Token <input name="token" type="password" required autofocus></label> <button>Sign in</button></form>
<p>It is the one that this server was started with.</p></html>`;

/** The name and port that a request was sent to. */
function hostOf({ headers, url }: GuardedRequest): URL | undefined {
  // With HTTP/2, Deno has it in the URL alone.
  const host = headers.get("host") ?? new URL(url).host;
  return /^[\w.:[\]-]+$/.test(host) ? URL.parse(`http://${host}`) ?? undefined : undefined;
}

/** Compares secrets in a time that says nothing about them. */
function same(a: string, b: string): boolean {
  const hash = (text: string) => createHash("sha256").update(text).digest();
  return timingSafeEqual(hash(a), hash(b));
}

function refusal(status: Status, detail: string, code?: number): Response {
  const error = new MuonError(status, detail, { id: "muon.guard" });
  return Response.json(error, { status: code ?? httpStatus(error) });
}
