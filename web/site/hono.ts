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
export function respondWith(
  context: Context,
  answer: BareAnswer,
  { isDownload }: RespondOptions,
): Response {
  // `context.newResponse` would save a `Response`, but before Hono 4.8 it has other headers than `context.res`.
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
  try {
    const response = await context.notFound();
    if (response.status === 404 && await response.clone().text() === "404 Not Found") return undefined;
    return withMiddlewareHeaders(response, context);
  } catch (error) {
    // After this read, Hono adds the headers of the middleware to the response of `onError`.
    void context.res;
    throw error;
  }
}

/**
 * Adds the headers and cookies that middleware has set, and that a page lacks. Hono adds them to a `Response` only if
 * `context.res` has been read, and then replaces the page's own headers and cookies.
 */
function withMiddlewareHeaders(page: Response, context: Context): Response {
  const cookies = page.headers.getSetCookie();
  const missing = [...context.newResponse(null, 200).headers].filter(([name, value]) =>
    name === "set-cookie" ? !cookies.includes(value) : name !== "content-type" && !page.headers.has(name)
  );
  // A copy of the response to an upgrade would lose its WebSocket.
  if (missing.length === 0 || page.status === 101) return page;
  const headers = new Headers([...missing, ...page.headers]);
  return new Response(page.body, { status: page.status, statusText: page.statusText, headers });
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
