/**
 * Removes the body of a response.
 *
 * @module
 */

import type { BareAnswer } from "../../runtime/base/http/host.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";

const BODY_HEADER = /^content-(?:type|length|disposition)$/;

/** Returns a copy of a response with the given status, and without its body and the headers that describe the body. */
export function bodilessResponse(response: BareAnswer, status: number): BareAnswer {
  if (response.body instanceof ReadableStream) response.body.cancel().catch(() => {});
  const headers = Object.fromEntries(
    Object.entries(response.headers).filter(([name]) => !BODY_HEADER.test(name)),
  );
  // Forbid caching of an error response, so that a cache does not serve it instead of the file.
  if (status >= 400) headers["cache-control"] = "no-store";
  return { ...response, status, headers, body: null };
}

/** Turns the response to a `GET` into the response to a `HEAD`, which has the same headers and no body. */
export function responseToHead(response: BareAnswer): BareAnswer {
  const { body, headers } = response;
  if (body === null) return response;
  if (body instanceof ReadableStream) {
    body.cancel().catch(() => {});
    return { ...response, body: null };
  }
  const { length } = typeof body === "string" ? utf8(body) : body;
  return { ...response, headers: { ...headers, "content-length": String(length) }, body: null };
}

/** Whether HTTP forbids a body in a response with this status. */
export function isBodiless(status: number): boolean {
  return status === 204 || status === 205 || status === 304;
}
