/**
 * Creates the `Request` that the middleware of a site gets. Its URL has the client's scheme and one of the site's
 * hosts, and is normalized so that Hono and the entry point read it in the same way.
 *
 * @module
 */

import { type Cors, pageHeaders } from "../../../runtime/base/http/cors.ts";
import { sentUrlOf, webRequestOf } from "../../../runtime/base/http/web_messages.ts";
import type { BareRequest } from "../../../runtime/base/http/host.ts";
import { copyRequestWith } from "../../routing/middleware_view.ts";

/** Matches a path and a query that a URL parser would leave unchanged. */
const NORMALIZED_TARGET = /(?:\/(?!\.|%2e)[\w\-.~%!$&()*+,;=:@]*)+(?:\?[\w\-.~%!$&()*+,;=:@/?[\]]*)?$/iy;
/** Captures the path as it is written in a URL that has no fragment. */
const SENT_PATH = /^https?:\/\/[^/?#]*(\/[^?#]*)(?:\?[^#]*)?$/;

/** How a request has reached the site. */
export interface RequestDelivery {
  /** Whether a proxy reports that the client has used TLS. */
  readonly isHttps: boolean;
  /**
   * Whether the request comes from a runtime's server that recognizes only its own `Request` object. The request is
   * then not copied merely to normalize the spelling of its host or query.
   */
  readonly isNative: boolean;
}

/** Creates the requests for the application of one site, with normalized URLs. */
export class AppRequestFactory {
  readonly #hosts: Pick<Cors, "isOwnHost">;
  /** The last origin that was checked. Most requests have the same origin, so their URLs need no parsing. */
  #lastOrigin = "http://localhost";

  constructor(hosts: Pick<Cors, "isOwnHost">) {
    this.#hosts = hosts;
  }

  /**
   * Returns the request for the application. Another server's `Request` is returned as it is if its URL needs no
   * change.
   *
   * @param request A request whose `Host` header is a name of the site.
   * @throws {TypeError} If a `Request` cannot have this method or URL.
   */
  of(request: BareRequest, delivery: RequestDelivery): Request {
    if (!isWebRequest(request)) {
      return webRequestOf(request, this.#normalizedUrl(request, sentUrlOf(request), delivery));
    }
    const url = this.#normalizedUrl(request, request.url, delivery);
    return url === request.url ? request : copyRequestWith(request, { url });
  }

  /**
   * Normalizes the URL of a request. Some servers leave `/a/../admin` or `/a#/b` in the URL. Hono would not resolve the
   * dots, and the entry point would read the path beyond `#`.
   */
  #normalizedUrl(request: BareRequest, sentUrl: string, { isHttps, isNative }: RequestDelivery): string {
    NORMALIZED_TARGET.lastIndex = this.#lastOrigin.length;
    if (!isHttps && sentUrl.startsWith(this.#lastOrigin) && NORMALIZED_TARGET.test(sentUrl)) return sentUrl;
    const parsedUrl = new URL(sentUrl);
    const { protocol, host, pathname, search } = parsedUrl;
    // Check the URL's host too, because a request line may contain an absolute URL with any host.
    const isListed = this.#hosts.isOwnHost(host);
    if (isListed) this.#lastOrigin = parsedUrl.origin;
    const isSiteHost = isListed || host === request.headers.get("host");
    if (isNative && isSiteHost && !isHttps && SENT_PATH.exec(sentUrl)?.[1] === pathname) return sentUrl;
    const url = isSiteHost
      ? parsedUrl
      : new URL(`${protocol}//${pageHeaders(request).get("host")}${pathname}${search}`);
    if (sentUrl.includes("#")) url.hash = "";
    if (isHttps) url.protocol = "https:";
    return url.href;
  }
}

/**
 * Whether a request is a web `Request` from another server. It avoids `instanceof`, because a server may have its own
 * `Request` class.
 */
export function isWebRequest(request: BareRequest): request is Request {
  return "clone" in request;
}

/** Whether the outermost trusted proxy reports that the client has used TLS. */
export function isForwardedHttps({ headers }: BareRequest, trustedProxies: number): boolean {
  // Count the trusted proxies from the end. If there are fewer values, take the first, because most proxies replace
  // this header and only some append to it.
  const schemes = headers.get("x-forwarded-proto")?.split(",") ?? [];
  return /^\s*(?:https|wss)\s*$/i.test(schemes.at(-trustedProxies) ?? schemes[0] ?? "");
}
