/**
 * HTTP requests as Go Micro's services get them: `api.Request` and `api.Event`.
 * Source: go-micro 1.18, `api/proto/api.proto`.
 *
 * @module
 */

import type { RequestBody } from "../rest/body.ts";
import { unsupportedMediaError } from "../rest/errors.ts";
import { textReader } from "../rest/fields.ts";
import type { BareRequest } from "../../runtime/base/http/host.ts";

/** A header or a field with all its values, as Go Micro's `api.Pair`. */
export interface GoMicroPair {
  /** Its name. */
  readonly key: string;
  /** Its values. */
  readonly values: readonly string[];
}

/** Headers or fields, by name. */
export type GoMicroPairs = Readonly<Record<string, GoMicroPair>>;

const UNFORWARDED_HEADER =
  /^(?:connection|keep-alive|te|trailer|transfer-encoding|upgrade|proxy-.*|(?:x-)?(?:micro|muon)-.*)$/;

/**
 * Returns the headers of a request that may be forwarded. It drops hop-by-hop headers, muon's own headers, and those in
 * `without`.
 */
export function forwardableHeadersOf(
  { headers }: Pick<BareRequest, "headers">,
  without: readonly string[],
): [string, string][] {
  const forwardedHeaders: [string, string][] = [];
  headers.forEach((value, name) => {
    if (!UNFORWARDED_HEADER.test(name) && !without.includes(name)) forwardedHeaders.push([name, value]);
  });
  return forwardedHeaders;
}

/**
 * Returns a body as a string, which is how Go Micro's messages carry it.
 *
 * @throws {MuonError} If the body is not valid text.
 */
export function bodyText({ bytes, contentType }: RequestBody): string {
  const text = textReader(contentType)(bytes);
  if (text === undefined) {
    throw unsupportedMediaError("the body is not valid text, and only text is passed on: send UTF-8");
  }
  return text;
}

/** Groups names and values into Go Micro's format. */
export function goMicroPairsOf(entries: Iterable<readonly [string, string]>): GoMicroPairs {
  const pairsByKey = new Map<string, { key: string; values: string[] }>();
  for (const [key, value] of entries) {
    const pair = pairsByKey.get(key) ?? { key, values: [] };
    pair.values.push(value);
    pairsByKey.set(key, pair);
  }
  return Object.fromEntries(pairsByKey);
}
