/**
 * Joins the response of a door with what the middleware has put into Hono's context.
 *
 * @module
 */

import type { Context } from "hono";
import { headerList } from "../../runtime/system/response.ts";
import { Cors } from "../../runtime/system/cors.ts";
import type { BareAnswer } from "../../runtime/system/host.ts";
import { joinVary } from "../../runtime/transport/http/vary.ts";
import { isDefault } from "../routing/default_headers.ts";

/** Options of {@link respondWith}. */
export interface RespondOptions {
  /** Whether the body may be a page that a user has uploaded. */
  readonly isDownload: boolean;
}

/**
 * Makes an answer the response of a context. The headers that middleware has set so far replace muon's defaults. As for any
 * route, the other headers of the answer replace those of the middleware.
 */
export function respondWith(context: Context, answer: BareAnswer, { isDownload }: RespondOptions): Response {
  // The `Response` of @hono/node-server would share its headers with Hono's own. In version 1, it also forgets later changes
  // unless it is given a `Headers`, which costs more than a record.
  const headers = new Headers(context.res.headers);
  for (const [name, value] of headerList(answer)) {
    if (name === "set-cookie" || name === "access-control-expose-headers") headers.append(name, value);
    else if (name === "vary") headers.set(name, joinVary(headers.get(name) ?? undefined, value));
    else if (!yields(answer, name) || !headers.has(name)) headers.set(name, value);
    // A policy for the site's own pages must not let an upload run scripts. Browsers enforce all policies of a response.
    else if (isDownload && name === "content-security-policy") headers.append(name, value);
  }
  // Hono would merge the two responses by replacing the cookies and `Vary` of the later response.
  context.res = undefined;
  return context.res = new Response(answer.body as BodyInit | null, { status: answer.status, headers });
}

function yields(answer: BareAnswer, name: string): boolean {
  return isDefault(answer, name) || name === "www-authenticate" && answer.headers[name] === "Bearer";
}

/** Returns the response of the application's `notFound`; `undefined` if it has only Hono's default. */
export async function ownNotFound(context: Context): Promise<Response | undefined> {
  const response = await context.notFound();
  return response.status === 404 && await response.clone().text() === "404 Not Found" ? undefined : response;
}

/** Returns the rule for a page that a middleware, such as Hono's `cors`, has allowed; `undefined` if none has. */
export function corsOf(context: Context, origin: string | null): Cors | undefined {
  if (origin === null) return undefined;
  const { headers } = context.res;
  const allowed = headers.get("access-control-allow-origin");
  if (allowed !== origin && allowed !== "*") return undefined;
  const takesCookies = headers.get("access-control-allow-credentials") === "true" &&
    /^[a-z][\w+.-]*:\/\//.test(allowed);
  return new Cors({ origins: [takesCookies ? origin : "*"] });
}
