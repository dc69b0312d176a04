/**
 * Learns which foreign pages the middleware of a user's application allows, as Hono's `cors` does.
 *
 * @module
 */

import { Cors } from "../base/http/cors.ts";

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
