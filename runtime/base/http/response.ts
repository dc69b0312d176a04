/**
 * Converts the responses of protocols to the formats that servers send.
 *
 * @module
 */

import type { BareAnswer } from "./host.ts";

/** Returns the headers of a response as name-value pairs, with a separate `set-cookie` header for each cookie. */
export function headerList({ headers, cookies = [] }: BareAnswer): [string, string][] {
  // `Object.entries` costs several times as much.
  const headerEntries = Object.keys(headers).map((name): [string, string] => [name, headers[name]!]);
  for (const cookie of cookies) headerEntries.push(["set-cookie", cookie]);
  return headerEntries;
}

/** Converts a bare response to a web `Response`. */
export function responseOf(answer: BareAnswer): Response {
  const { status, body } = answer;
  // Copy the headers, because responses share them, and @hono/node-server 1 writes the length of the body into them.
  const headers = answer.cookies === undefined ? { ...answer.headers } : headerList(answer);
  return new Response(body as BodyInit | null, { status, headers });
}
