/**
 * Makes the `Request` that the middleware of a site gets. Its URL has the client's scheme and one of the site's hosts, and Hono
 * and the door read that URL in the same way.
 *
 * @module
 */

import { type Cors, pageHeaders } from "../../runtime/system/cors.ts";
import { sentUrlOf, webRequestOf } from "../../runtime/system/web_messages.ts";
import type { BareRequest } from "../../runtime/system/host.ts";
import { rebuilt } from "../routing/passage.ts";

/** Matches a path and a query that a parser of URLs would leave as they are. */
const PLAIN_TARGET = /(?:\/(?!\.|%2e)[\w\-.~%!$&()*+,;=:@]*)+(?:\?[\w\-.~%!$&()*+,;=:@/?[\]]*)?$/iy;
/** Finds the path as it is written in a URL without a fragment. */
const SENT_PATH = /^https?:\/\/[^/?#]*(\/[^?#]*)(?:\?[^#]*)?$/;

/** How a request has reached the site. */
export interface Delivery {
  /** Whether a proxy says that the client has used TLS. */
  readonly isHttps: boolean;
  /** Whether its server knows only its own `Request`, so that the mere spelling of a host or a query is no reason for a copy. */
  readonly isNative: boolean;
}

/** Gives the requests of one site their URLs. */
export class AppRequests {
  readonly #names: Pick<Cors, "isOwnHost">;
  /** The last origin that was checked. Most requests have the same, which saves parsing their URLs. */
  #origin = "http://localhost";

  constructor(names: Pick<Cors, "isOwnHost">) {
    this.#names = names;
  }

  /**
   * Returns the request for the application. That is another server's own `Request` if its URL needs no change.
   *
   * @param sent Its header `Host` is a name of the site.
   * @throws {TypeError} If a `Request` cannot have this method or URL.
   */
  of(sent: BareRequest, how: Delivery): Request {
    if (!isWebRequest(sent)) return webRequestOf(sent, this.#usualUrl(sent, sentUrlOf(sent), how));
    const url = this.#usualUrl(sent, sent.url, how);
    return url === sent.url ? sent : rebuilt(sent, { url });
  }

  /** Some servers leave `/a/../admin` or `/a#/b` in the URL. Hono would not resolve the dots, and the door would go on after `#`. */
  #usualUrl(sent: BareRequest, sentUrl: string, { isHttps, isNative }: Delivery): string {
    PLAIN_TARGET.lastIndex = this.#origin.length;
    if (!isHttps && sentUrl.startsWith(this.#origin) && PLAIN_TARGET.test(sentUrl)) return sentUrl;
    const parsed = new URL(sentUrl);
    const { protocol, host, pathname, search } = parsed;
    // A request line may have a whole URL, with any host.
    const isListed = this.#names.isOwnHost(host);
    if (isListed) this.#origin = parsed.origin;
    const isOwn = isListed || host === sent.headers.get("host");
    if (isNative && isOwn && !isHttps && SENT_PATH.exec(sentUrl)?.[1] === pathname) return sentUrl;
    const url = isOwn ? parsed : new URL(`${protocol}//${pageHeaders(sent).get("host")}${pathname}${search}`);
    if (sentUrl.includes("#")) url.hash = "";
    if (isHttps) url.protocol = "https:";
    return url.href;
  }
}

/** Whether another server has made a request. Not `instanceof`: a server may have a class `Request` of its own. */
export function isWebRequest(request: BareRequest): request is Request {
  return "clone" in request;
}

/** Whether the outermost of some trusted proxies reports that the client has used TLS. */
export function isForwardedHttps({ headers }: BareRequest, trustedProxies: number): boolean {
  // Most proxies replace this header, and some add to it.
  const schemes = headers.get("x-forwarded-proto")?.split(",") ?? [];
  return /^\s*(?:https|wss)\s*$/i.test(schemes.at(-trustedProxies) ?? schemes[0] ?? "");
}
