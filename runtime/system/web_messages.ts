/**
 * Joins the hosts that read HTTP themselves with code that needs the web's `Request` and `Response`. Such a host knows only
 * bare requests and answers.
 *
 * @module
 */

import type { BareRequest, Peer } from "./host.ts";
import type { FetchProtocol, SiteProtocol } from "./protocol_router.ts";
import { pathOfUrl } from "./request_path.ts";
import { settle, type SettledAnswer, type WebAnswer } from "./settled_answer.ts";

/** A request, with what its host knows about the URL that the client has used. */
export interface HostRequest extends BareRequest {
  /** Whether it has come over TLS. @default {false} */
  readonly secure?: boolean;
  /** The URL in its request line, as clients send it to a proxy. @default {that line has only a path} */
  readonly absoluteUrl?: string | undefined;
}

/** Most requests have the host of the previous request, which saves parsing it. */
let last: { readonly host: string; readonly secure: boolean; readonly origin: string } | undefined;

/** Whether a `Response` with a text gets a type, as the standard demands. Asked late, because Node loads that class slowly. */
let textsHaveType: boolean | undefined;

/** Returns the answer of a protocol, ready to be sent. Only a protocol without `answer` needs a `Request`. */
export async function answerBy(
  protocol: FetchProtocol & SiteProtocol,
  request: HostRequest,
  peer: Peer,
): Promise<SettledAnswer> {
  const answer = protocol.answer === undefined
    ? answerOf(await protocol.fetch(webRequestOf(request, sentUrlOf(request)), peer))
    : await protocol.answer(request, peer);
  const { hasApp = protocol.answer === undefined } = protocol;
  return settle(hasApp ? withType(answer) : answer, request.method);
}

/**
 * Bun adds the type of a text only in its own server, and does not tell whether a body was a text. A browser would run a body
 * without a type as a page.
 */
function withType(answer: WebAnswer): WebAnswer {
  if (answer.body === null || answer.headers["content-type"] !== undefined) return answer;
  textsHaveType ??= new Response("").headers.has("content-type");
  if (textsHaveType) return answer;
  return { ...answer, headers: { ...answer.headers, "content-type": "text/plain;charset=utf-8" } };
}

/** Returns the URL that the client has used. The `url` of a bare request may have another host. */
export function sentUrlOf(request: HostRequest): string {
  return request.absoluteUrl ?? originOf(request) + (request.path ?? pathOfUrl(request.url));
}

/** Returns the origin that the header `Host` names. A host such as `a/b?` must not change the path. */
function originOf({ secure = false, headers }: HostRequest): string {
  const host = headers.get("host") ?? "";
  if (host === last?.host && secure === last.secure) return last.origin;
  const scheme = secure ? "https://" : "http://";
  // Two joined hosts are no valid host, and must not become "localhost".
  const origin = URL.parse(scheme + host.split(", ", 1)[0])?.origin ?? `${scheme}localhost`;
  last = { host, secure, origin };
  return origin;
}

/**
 * Converts a request to the web's `Request`.
 *
 * @throws {TypeError} If a `Request` cannot have this method or URL.
 */
export function webRequestOf(request: BareRequest, url: string): Request {
  const { method, signal } = request;
  // A stream even for a body that has arrived. Once Bun has read a body of bytes, a copy of the request gets an empty one.
  const body = method === "GET" || method === "HEAD" ? null : request.body;
  // Not created at its first use: `fetch(request)` and `clone` follow the signal without reading the property.
  const left = new AbortController();
  const web = new Request(url, { method, signal: left.signal, body, duplex: "half" } as RequestInit);
  // As an option, the headers would be converted and copied first.
  const { headers } = web;
  request.headers.forEach((value, name) => headers.append(name, value));
  const leave = (): void => {
    // This also keeps the `Request` alive. Node stops passing an abort on once it has collected the object.
    if (!web.signal.aborted) left.abort(new DOMException("The client has disconnected", "AbortError"));
  };
  if (signal.aborted) leave();
  else signal.addEventListener("abort", leave, { once: true });
  return web;
}

/**
 * Converts a web `Response` to an answer.
 *
 * @param whole What the response was created with, if that is known. It saves creating and reading a stream.
 */
export function answerOf(response: Response, whole?: Uint8Array | string): WebAnswer {
  const headers: Record<string, string> = {};
  const cookies: string[] = [];
  // Not `for`, at each step of which Deno sorts all headers.
  response.headers.forEach((value, name) => {
    if (name === "set-cookie") cookies.push(value);
    else headers[name] = value;
  });
  const { status, statusText } = response;
  return { status, statusText, headers, cookies, body: whole ?? response.body };
}
