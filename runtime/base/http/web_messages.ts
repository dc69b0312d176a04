/**
 * Converts between muon's bare requests and responses, and the web's `Request` and `Response`. Hosts that parse HTTP
 * themselves use only the bare types, while other code needs the web types.
 *
 * @module
 */

import { andThen } from "../util/async.ts";
import type { BareAnswer, BareRequest, Peer, WebAnswer } from "./host.ts";
import type { FetchProtocol, SiteProtocol } from "./protocol_router.ts";
import { pathOfUrl } from "./request_path.ts";
import { settle, type SettledAnswer } from "./settled_answer.ts";

/** A request, with what its host knows about the URL that the client has used. */
export interface HostRequest extends BareRequest {
  /** Whether the request arrived over TLS. @default {false} */
  readonly secure?: boolean;
  /** The absolute URL in the request line, as clients send it to a proxy. @default {that line has only a path} */
  readonly absoluteUrl?: string | undefined;
}

/** Caches the origin of the previous request. Most requests have the same host, so the cache saves parsing it. */
let lastOrigin: { readonly host: string; readonly secure: boolean; readonly origin: string } | undefined;

/**
 * Passes a request to a protocol, and returns the response, ready to be sent. A web `Request` is created only if the
 * protocol has no `answer` method.
 */
export function respondWithProtocol(
  protocol: FetchProtocol & SiteProtocol,
  request: HostRequest,
  peer: Peer,
): SettledAnswer | Promise<SettledAnswer> {
  const answer = protocol.answer === undefined
    ? protocol.fetch(webRequestOf(request, sentUrlOf(request)), peer)
    : protocol.answer(request, peer);
  // Only the response of an application gets a default content type, and not what a proxy passes on.
  return andThen<BareAnswer | WebAnswer, SettledAnswer>(
    answer,
    (given) => settle(protocol.hasApp === false ? answerOf(given) : given, request.method),
  );
}

/** Returns the URL that the client has used. The `url` of a bare request may have another host. */
export function sentUrlOf(request: HostRequest): string {
  return request.absoluteUrl ?? originOf(request) + (request.path ?? pathOfUrl(request.url));
}

/**
 * Returns the origin from the `Host` header. The header is parsed separately, so that a host such as `a/b?` cannot
 * change the path.
 */
function originOf({ secure = false, headers }: HostRequest): string {
  const host = headers.get("host") ?? "";
  if (host === lastOrigin?.host && secure === lastOrigin.secure) return lastOrigin.origin;
  const scheme = secure ? "https://" : "http://";
  // Use the first of several `Host` values. The joined values are not a valid host, and must not fall back to
  // "localhost".
  const origin = URL.parse(scheme + host.split(", ", 1)[0])?.origin ?? `${scheme}localhost`;
  lastOrigin = { host, secure, origin };
  return origin;
}

/**
 * Converts a request to the web's `Request`.
 *
 * @throws {TypeError} If a `Request` cannot have this method or URL.
 */
export function webRequestOf(request: BareRequest, url: string): Request {
  const { method, signal } = request;
  // Pass the body as a stream, even if it has fully arrived. Once Bun has read a body of bytes, a copy of the request
  // gets an empty body.
  const body = method === "GET" || method === "HEAD" ? null : request.body;
  // Create the signal now instead of on first use, because `fetch(request)` and `clone` follow the signal without
  // reading the property.
  const disconnectController = new AbortController();
  const webRequest = new Request(
    url,
    { method, signal: disconnectController.signal, body, duplex: "half" } as RequestInit,
  );
  // Append the headers directly. If they were passed as an option, they would be converted and copied first.
  const { headers } = webRequest;
  request.headers.forEach((value, name) => headers.append(name, value));
  const onDisconnect = (): void => {
    // The reference to `webRequest` also keeps the `Request` alive. Node stops forwarding an abort once it has
    // garbage-collected the object.
    if (!webRequest.signal.aborted) {
      disconnectController.abort(new DOMException("The client has disconnected", "AbortError"));
    }
  };
  if (signal.aborted) onDisconnect();
  else signal.addEventListener("abort", onDisconnect, { once: true });
  return webRequest;
}

/** Converts the response of a web application to a bare response. A bare one stays as it is. */
export function answerOf(answer: BareAnswer | WebAnswer): BareAnswer {
  if (!("statusText" in answer)) return answer;
  const { status, headers, body } = answer;
  const others = [...headers].filter(([name]) => name !== "set-cookie");
  return { status, headers: Object.fromEntries(others), cookies: headers.getSetCookie(), body };
}
