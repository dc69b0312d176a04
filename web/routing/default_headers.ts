/**
 * Distinguishes muon's default headers from the headers that a method, a handler or the body has determined. A site's
 * middleware may replace the defaults.
 *
 * @module
 */

import type { BareAnswer } from "../../runtime/base/http/host.ts";

/** Adds the headers that a response lacks, and records them as defaults. */
export function withDefaultHeaders<T extends BareAnswer>(response: T, headers: BareAnswer["headers"]): T {
  const missingHeaders = Object.fromEntries(
    Object.entries(headers).filter(([name]) => !(name in response.headers)),
  );
  return {
    ...response,
    headers: { ...missingHeaders, ...response.headers },
    defaultHeaders: missingHeaders,
  };
}

/** Whether a header of a response still has the value that {@link withDefaultHeaders} has given it. */
export function isDefaultHeader(response: BareAnswer, name: string): boolean {
  return response.defaultHeaders?.[name] === response.headers[name];
}

/** Makes a response `private` unless it has a `Cache-Control`, because many CDNs keep a response that has none. */
export function withPrivate<T extends BareAnswer>(response: T): T {
  if ("cache-control" in response.headers || response.status === 101) return response;
  return { ...response, headers: { "cache-control": "private", ...response.headers } };
}
