/**
 * Merges the response of an entry point with the headers that the middleware has put into Hono's context.
 *
 * @module
 */

import type { Context } from "hono";
import { headerList } from "../../../runtime/base/http/response.ts";
import type { BareAnswer } from "../../../runtime/base/http/host.ts";
import { joinVary } from "../../../runtime/transport/http_calls.ts";
import { isDefaultHeader } from "../../routing/default_headers.ts";

/** Options of {@link setHonoResponse}. */
export interface RespondOptions {
  /** Whether the body may be a page that a user has uploaded. */
  readonly isDownload: boolean;
  /** Whether another server may get the response. Such a server may have its own class `Response`. */
  readonly isGuest: boolean;
}

/**
 * Sets muon's response as the response of a Hono context. The headers that middleware has set so far replace muon's
 * default headers. muon's other headers replace those of the middleware, as for any route.
 */
export function setHonoResponse(
  context: Context,
  response: BareAnswer,
  { isDownload, isGuest }: RespondOptions,
): Response {
  const { status } = response;
  const body = response.body as BodyInit | null;
  // Fill the headers of the response itself where that is safe, because Deno is slow at copying a `Headers`. The
  // `Response` of @hono/node-server 1 needs a complete `Headers` at its creation, or it forgets later changes.
  const nativeResponse = isGuest ? undefined : new Response(body, { status });
  const headers = nativeResponse?.headers ?? new Headers();
  // Copy the headers of `context.res`. `context.newResponse` would save one `Response`, but before Hono 4.8 its headers
  // differ from those of `context.res`.
  context.res.headers.forEach((value, name) =>
    name === "set-cookie" ? headers.append(name, value) : headers.set(name, value)
  );
  for (const [name, value] of headerList(response)) {
    if (name === "set-cookie" || name === "access-control-expose-headers") headers.append(name, value);
    else if (name === "vary") headers.set(name, joinVary(headers.get(name) ?? undefined, value));
    else if (!isOverridable(response, name) || !headers.has(name)) headers.set(name, value);
    // For a download, send both policies, so that a policy for the site's own pages cannot let an upload run scripts.
    // Browsers enforce all policies of a response.
    else if (isDownload && name === "content-security-policy") headers.append(name, value);
  }
  // Clear the old response first. Otherwise Hono would merge the two, and overwrite the cookies and `Vary` of the new
  // response.
  context.res = undefined;
  return context.res = nativeResponse ?? new Response(body, { status, headers });
}

function isOverridable(response: BareAnswer, name: string): boolean {
  return isDefaultHeader(response, name) ||
    name === "www-authenticate" && response.headers[name] === "Bearer";
}

/** Returns the response of the application's `notFound`; `undefined` if it has only Hono's default. */
export async function appNotFoundResponse(context: Context): Promise<Response | undefined> {
  try {
    const response = await context.notFound();
    if (response.status === 404 && await response.clone().text() === "404 Not Found") return undefined;
    return withMiddlewareHeaders(response, context);
  } catch (error) {
    // Read `context.res`, because only then does Hono add the middleware's headers to the response of `onError`.
    void context.res;
    throw error;
  }
}

/**
 * Adds to a response the headers and cookies that middleware has set and that the response lacks. Hono itself adds them
 * to a `Response` only if `context.res` has been read, and then overwrites the response's own headers and cookies.
 */
function withMiddlewareHeaders(page: Response, context: Context): Response {
  const cookies = page.headers.getSetCookie();
  const missingHeaders = [...context.newResponse(null, 200).headers].filter(([name, value]) =>
    name === "set-cookie" ? !cookies.includes(value) : name !== "content-type" && !page.headers.has(name)
  );
  // Never copy the response to an upgrade, because the copy would lose its WebSocket.
  if (missingHeaders.length === 0 || page.status === 101) return page;
  const headers = new Headers([...missingHeaders, ...page.headers]);
  return new Response(page.body, { status: page.status, statusText: page.statusText, headers });
}
