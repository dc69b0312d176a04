/**
 * Lets the middleware of a site see a request in another form than the entry point gets.
 *
 * @module
 */

import type { BareRequest } from "../../runtime/base/http/host.ts";

/** A middleware view: the request that the middleware sees, with its conversion for the entry point. */
export interface MiddlewareView {
  /** The request that the middleware gets. */
  readonly middlewareRequest: Request;
  /** Converts the request that the middleware passes on into the request for the entry point. */
  toEntryPoint(passed: Request): BareRequest;
}

/**
 * Returns the middleware view of a WebSocket request. The middleware sees the HTTP method of the route instead of
 * `GET`.
 */
export function socketMiddlewareView(
  request: Request,
  method: string,
  shownHeaders: Headers = request.headers,
): MiddlewareView {
  const isUnchanged = method === request.method && shownHeaders === request.headers;
  return {
    middlewareRequest: isUnchanged
      ? request
      : copyRequestWith(request, { method, headers: shownHeaders, body: null }),
    toEntryPoint: ({ url, headers }) => copyRequestWith(request, { url, method: "GET", headers, body: null }),
  };
}

/** The parts of a request that {@link copyRequestWith} replaces. */
export interface RequestChanges {
  readonly url?: string;
  readonly method?: string;
  readonly headers?: Headers;
  readonly body?: Uint8Array | ReadableStream | null;
}

/** Copies a request with some changes. The copy keeps the additional data that the platform has attached to the request. */
export function copyRequestWith(
  request: Request,
  { url = request.url, ...changes }: RequestChanges,
): Request {
  const { method, headers, signal, redirect, cf } = request as Request & { readonly cf?: unknown };
  const body = changes.body !== undefined || method === "GET" || method === "HEAD" ? null : request.body;
  const copy = new Request(
    url,
    { method, headers, signal, redirect, cf, body, duplex: "half", ...changes } as RequestInit,
  );
  // Copy the properties that other servers attach to a request. workerd's `cf` is passed as an option above.
  for (const [name, value] of Object.entries(request)) {
    if (!(name in copy)) Object.assign(copy, { [name]: value });
  }
  return copy;
}

/** Returns a copy of headers without those that describe the body. */
export function withoutBodyHeaders(original: Headers): Headers {
  const headers = new Headers(original);
  for (const name of ["content-type", "content-length", "content-encoding", "transfer-encoding"]) {
    headers.delete(name);
  }
  return headers;
}
