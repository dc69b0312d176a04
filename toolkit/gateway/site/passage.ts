/**
 * The two requests of one passage through a site: the one that the middleware gets, and the one that the door gets.
 *
 * @module
 */

/** The way of one request through the middleware. */
export interface Passage {
  /** The request that the middleware gets. */
  readonly shown: Request;
  /** Returns the request for the door, from the request that the middleware passes on. */
  forDoor(passed: Request): Request | Promise<Request>;
  /** A copy of the request, for the case that the middleware reads the body. */
  readonly spare?: Request | undefined;
}

/** Creates a request with the method, the headers and the signal of another request. */
export function withBody(
  url: string,
  { method, headers, signal }: Pick<Request, "method" | "headers" | "signal">,
  body: Uint8Array | ReadableStream | null,
): Request {
  return new Request(url, { method, headers, signal, body, duplex: "half" } as RequestInit);
}

/** Returns a copy of headers without those that describe the body. */
export function withoutBodyHeaders(all: Headers): Headers {
  const headers = new Headers(all);
  for (const name of ["content-type", "content-length", "content-encoding", "transfer-encoding"]) {
    headers.delete(name);
  }
  return headers;
}
