/**
 * Converts between muon's bare requests and responses, and the web's `Request` and `Response`. Hosts that parse HTTP
 * themselves use only the bare types, while other code needs the web types.
 *
 * @module
 */

import type { BareRequest, Peer } from "./host.ts";
import type { FetchProtocol, SiteProtocol } from "./protocol_router.ts";
import { pathOfUrl } from "./request_path.ts";
import { settle, type SettledAnswer, type WebAnswer } from "./settled_answer.ts";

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
 * Whether this runtime's `Response` sets a content type for a text body, as the standard requires. It is determined on
 * first use, because Node loads the `Response` class slowly.
 */
let runtimeSetsTextType: boolean | undefined;

/**
 * Passes a request to a protocol, and returns the response, ready to be sent. A web `Request` is created only if the
 * protocol has no `answer` method.
 */
export async function respondWithProtocol(
  protocol: FetchProtocol & SiteProtocol,
  request: HostRequest,
  peer: Peer,
): Promise<SettledAnswer> {
  const response = protocol.answer === undefined
    ? answerOf(await protocol.fetch(webRequestOf(request, sentUrlOf(request)), peer))
    : await protocol.answer(request, peer);
  const { hasApp = protocol.answer === undefined } = protocol;
  return settle(hasApp ? withDefaultContentType(response) : response, request.method);
}

/**
 * On Bun, sets `text/plain` for a body without a content type, because a browser would run such a body as a page. Bun
 * adds the type of a text only in its own server, and does not reveal whether a body was a text.
 */
function withDefaultContentType(answer: WebAnswer): WebAnswer {
  if (answer.body === null || answer.headers["content-type"] !== undefined) return answer;
  runtimeSetsTextType ??= new Response("").headers.has("content-type");
  if (runtimeSetsTextType) return answer;
  return { ...answer, headers: { ...answer.headers, "content-type": "text/plain;charset=utf-8" } };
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

/**
 * Converts a web `Response` to a bare response.
 *
 * @param originalBody The body that the response was created with, if it is known. Passing it saves creating and reading a
 *   stream.
 */
export function answerOf(response: Response, originalBody?: Uint8Array | string): WebAnswer {
  const headers: Record<string, string> = {};
  const cookies: string[] = [];
  // Use `forEach` instead of `for`, because Deno sorts all headers at each step of an iterator.
  response.headers.forEach((value, name) => {
    if (name === "set-cookie") cookies.push(value);
    else headers[name] = value;
  });
  const { status, statusText } = response;
  return { status, statusText, headers, cookies, body: originalBody ?? response.body };
}
