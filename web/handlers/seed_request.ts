/**
 * HTTP requests as Go Micro's services get them: `api.Request` and `api.Event`.
 * Source: go-micro 1.18, `api/proto/api.proto`.
 *
 * @module
 */

import type { RequestBody } from "../../runtime/rest/body.ts";
import { unsupported } from "../../runtime/rest/errors.ts";
import { textReader } from "../../runtime/rest/fields.ts";
import type { BareRequest } from "../../runtime/system/host.ts";

/** Several values of a header or a field. */
export interface Pair {
  /** Its name. */
  readonly key: string;
  /** Its values. */
  readonly values: readonly string[];
}

/** Values by name. */
export type Pairs = Readonly<Record<string, Pair>>;

const HOP =
  /^(?:connection|keep-alive|te|trailer|transfer-encoding|upgrade|proxy-.*|(?:x-)?(?:micro|muon)-.*)$/;

/** Returns the headers of a request that may be passed on, without those of the connection and those of muon. */
export function headersOf(
  { headers }: Pick<BareRequest, "headers">,
  without: readonly string[],
): [string, string][] {
  const kept: [string, string][] = [];
  headers.forEach((value, name) => {
    if (!HOP.test(name) && !without.includes(name)) kept.push([name, value]);
  });
  return kept;
}

/**
 * Returns a body as the text that Go Micro's messages have for it.
 *
 * @throws {MuonError} If it is no text.
 */
export function bodyText({ bytes, contentType }: RequestBody): string {
  const text = textReader(contentType)(bytes);
  if (text === undefined) {
    throw unsupported("the body is not valid text, and only text is passed on: send UTF-8");
  }
  return text;
}

/** Returns names and values in Go Micro's form. */
export function pairsOf(entries: Iterable<readonly [string, string]>): Pairs {
  const pairs = new Map<string, { key: string; values: string[] }>();
  for (const [key, value] of entries) {
    const pair = pairs.get(key) ?? { key, values: [] };
    pair.values.push(value);
    pairs.set(key, pair);
  }
  return Object.fromEntries(pairs);
}
