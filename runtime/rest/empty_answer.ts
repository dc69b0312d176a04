/**
 * Leaves out the body of a response.
 *
 * @module
 */

import type { BareAnswer } from "../system/host.ts";
import { utf8 } from "../util/bytes.ts";

const DESCRIBES_BODY = /^content-(?:type|length|disposition)$/;

/** Returns a response with another status, and without its body and the headers that describe the body. */
export function emptyAnswer(answer: BareAnswer, status: number): BareAnswer {
  if (answer.body instanceof ReadableStream) answer.body.cancel().catch(() => {});
  const headers = Object.fromEntries(
    Object.entries(answer.headers).filter(([name]) => !DESCRIBES_BODY.test(name)),
  );
  // A cache must not keep a refusal in the place of the file.
  if (status >= 400) headers["cache-control"] = "no-store";
  return { ...answer, status, headers, body: null };
}

/** Returns the response to `HEAD`, which has all headers of the response to `GET`. */
export function headAnswer(answer: BareAnswer): BareAnswer {
  const { body, headers } = answer;
  if (body === null) return answer;
  if (body instanceof ReadableStream) {
    body.cancel().catch(() => {});
    return { ...answer, body: null };
  }
  const { length } = typeof body === "string" ? utf8(body) : body;
  return { ...answer, headers: { ...headers, "content-length": String(length) }, body: null };
}
