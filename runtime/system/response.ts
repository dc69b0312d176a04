/**
 * Converts the answers of protocols to what servers send.
 *
 * @module
 */

import type { BareAnswer } from "./host.ts";

/** Returns the headers of an answer as names and values, with each cookie by itself. */
export function headerList({ headers, cookies = [] }: BareAnswer): [string, string][] {
  const list = Object.entries(headers);
  for (const cookie of cookies) list.push(["set-cookie", cookie]);
  return list;
}

/** Converts an answer to a web `Response`. */
export function responseOf(answer: BareAnswer): Response {
  const { status, body } = answer;
  const headers = answer.cookies === undefined ? answer.headers : headerList(answer);
  return new Response(body as BodyInit | null, { status, headers });
}
