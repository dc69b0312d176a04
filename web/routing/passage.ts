/**
 * The two requests of one passage through a site: the one that the middleware gets, and the one that the door gets.
 *
 * @module
 */

import type { BareRequest, ProxyAnswer } from "../../runtime/system/host.ts";

/** The way of a request that the middleware sees in another form than the door. */
export interface Passage {
  /** The request that the middleware gets. */
  readonly shown: Request;
  /** Returns the request for the door, from the request that the middleware passes on. */
  forDoor(passed: Request): BareRequest | Promise<BareRequest>;
  /** Returns the response for the middleware, from that of the door. @default {it is the same} */
  readonly fromDoor?: (answer: ProxyAnswer) => ProxyAnswer;
  /** Whether a request that a middleware makes is a copy of the shown request. @default {only that request itself is} */
  readonly isCopy?: (request: Request) => Promise<boolean>;
}

/** Returns the passage of a WebSocket, which the middleware sees with the HTTP method of its route. */
export function socketPassage(
  request: Request,
  method: string,
  shownHeaders: Headers = request.headers,
): Passage {
  const isUnchanged = method === request.method && shownHeaders === request.headers;
  return {
    shown: isUnchanged ? request : rebuilt(request, { method, headers: shownHeaders, body: null }),
    forDoor: ({ url, headers }) => rebuilt(request, { url, method: "GET", headers, body: null }),
  };
}

/** What differs in the result of {@link rebuilt}. */
export interface Changes {
  readonly url?: string;
  readonly method?: string;
  readonly headers?: Headers;
  readonly body?: Uint8Array | ReadableStream | null;
}

/** Returns a request with some changes, and with all else that its platform has told about it. */
export function rebuilt(request: Request, { url = request.url, ...changes }: Changes): Request {
  const { method, headers, signal, redirect, cf } = request as Request & { readonly cf?: unknown };
  const body = changes.body !== undefined || method === "GET" || method === "HEAD" ? null : request.body;
  const copy = new Request(
    url,
    { method, headers, signal, redirect, cf, body, duplex: "half", ...changes } as RequestInit,
  );
  // workerd takes `cf` as an option. Other servers add their facts as properties.
  for (const [name, fact] of Object.entries(request)) {
    if (!(name in copy)) Object.assign(copy, { [name]: fact });
  }
  return copy;
}

/** Returns a copy of headers without those that describe the body. */
export function withoutBodyHeaders(all: Headers): Headers {
  const headers = new Headers(all);
  for (const name of ["content-type", "content-length", "content-encoding", "transfer-encoding"]) {
    headers.delete(name);
  }
  return headers;
}
