/**
 * Makes the `Request` that the middleware of a site gets. Its URL has the client's scheme, and Hono and the door read that URL
 * in the same way.
 *
 * @module
 */

import { sentUrlOf, webRequestOf } from "../../runtime/system/web_messages.ts";
import type { BareRequest } from "../../runtime/system/host.ts";
import { rebuilt } from "./passage.ts";

/** Whether another server has made a request. Not `instanceof`: a server may have a class `Request` of its own. */
export function isWebRequest(request: BareRequest): request is Request {
  return "clone" in request;
}

/**
 * Returns the `Request` for what a port of muon has read.
 *
 * @param isHttps Whether a proxy says that the client has used TLS.
 * @throws {TypeError} If a `Request` cannot have this method.
 */
export function createdRequest(sent: BareRequest, isHttps: boolean): Request {
  const url = sentUrlOf(sent);
  // `Request` parses the URL, and so resolves its dots.
  return webRequestOf(sent, isHttps || url.includes("#") ? usualUrl(url, isHttps) : url);
}

/** As {@link createdRequest}, for the `Request` of another server. Returns that object itself if its URL needs no change. */
export function normalizedRequest(sent: Request, isHttps: boolean): Request {
  const url = usualUrl(sent.url, isHttps);
  return url === sent.url ? sent : rebuilt(sent, { url });
}

/** Whether the outermost of some trusted proxies reports that the client has used TLS. */
export function isForwardedHttps({ headers }: BareRequest, trustedProxies: number): boolean {
  // Most proxies replace this header, and some add to it.
  const schemes = headers.get("x-forwarded-proto")?.split(",") ?? [];
  return /^\s*(?:https|wss)\s*$/i.test(schemes.at(-trustedProxies) ?? schemes[0] ?? "");
}

/** Some servers leave `/a/../admin` or `/a#/b` in the URL. Hono would not resolve the dots, and the door would go on after `#`. */
function usualUrl(sentUrl: string, isHttps: boolean): string {
  const url = new URL(sentUrl);
  if (sentUrl.includes("#")) url.hash = "";
  if (isHttps) url.protocol = "https:";
  return url.href;
}
