/**
 * Learns which foreign pages the middleware of a user's application allows, as Hono's `cors` does.
 *
 * @module
 */

import { Cors } from "../base/http/cors.ts";
import type { Clock } from "../base/system/clock.ts";

/** How long a permission is cached, in ms. Browsers cache a preflight for as long, unless it names another time. */
const PERMISSION_TTL = 5_000;
/** The most characters that the keys of the cached permissions have together. */
const MAX_CACHE_SIZE = 1_000_000;

/**
 * Returns a CORS policy for an origin that a middleware has allowed in its response; `undefined` if no middleware has
 * allowed it.
 */
export function middlewareCorsOf(
  context: { readonly res: Response },
  origin: string | null,
): Cors | undefined {
  if (origin === null) return undefined;
  const { headers } = context.res;
  const allowedOrigin = headers.get("access-control-allow-origin");
  if (allowedOrigin !== origin && allowedOrigin !== "*") return undefined;
  const allowsCookies = headers.get("access-control-allow-credentials") === "true" &&
    /^[a-z][\w+.-]*:\/\//.test(allowedOrigin);
  return new Cors({ origins: [allowsCookies ? origin : "*"] });
}

/**
 * Asks an application whether it allows the page of a request, in the same way as a browser: with a preflight, which
 * has neither the body nor the credentials of the request.
 *
 * @param send Sends the preflight to the application.
 */
export async function askAppForCors(
  { url, method, headers }: Request,
  send: (preflight: Request) => Response | Promise<Response>,
): Promise<Cors | undefined> {
  const origin = headers.get("origin")!;
  const host = headers.get("host") ?? new URL(url).host;
  const res = await send(
    new Request(url, {
      method: "OPTIONS",
      headers: { host, origin, "access-control-request-method": method },
    }),
  );
  res.body?.cancel().catch(() => {});
  return middlewareCorsOf({ res }, origin);
}

/** Asks one application about pages. It caches a permission briefly for its URL and HTTP method, but never a refusal. */
export class PagePermissions {
  readonly #clock: Pick<Clock, "now">;
  readonly #policies = new Map<string, Cors>();
  #size = 0;
  #expires = 0;

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  /** Like {@link askAppForCors}, but without a promise if the permission is cached. */
  ask(request: Request, send: Parameters<typeof askAppForCors>[1]): Cors | Promise<Cors | undefined> {
    const now = this.#clock.now();
    if (now >= this.#expires || this.#size > MAX_CACHE_SIZE) {
      this.#policies.clear();
      this.#size = 0;
      this.#expires = now + PERMISSION_TTL;
    }
    const key = `${request.method} ${request.url} ${request.headers.get("origin")}`;
    return this.#policies.get(key) ?? askAppForCors(request, send).then((policy) => {
      if (policy === undefined) return undefined;
      this.#policies.set(key, policy);
      this.#size += key.length;
      return policy;
    });
  }
}
