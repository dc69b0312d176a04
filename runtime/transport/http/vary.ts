/**
 * Tells caches which headers of a request its response depends on.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9110#section-12.5.5 | RFC 9110, Vary}.
 *
 * @module
 */

import type { BareAnswer } from "../../system/host.ts";

/** `Accept` chooses between a value and the formats of streams. */
const BY_FORMAT = "accept";
const BY_FORMAT_AND_CALLER = `${BY_FORMAT}, authorization, cookie, x-api-key`;
const FOR_EVERYONE = /(?:^|,)\s*(?:public|s-maxage)\b/i;

/** Returns a value of `Vary` with the names of both values. */
export function joinVary(first: string | undefined, second: string): string {
  if (first === undefined) return second;
  return [...new Set(`${first},${second}`.toLowerCase().match(/[^\s,]+/g))].join(", ");
}

/** Whether the `cache-control` of a response lets all callers share it. */
export function isForEveryone({ headers }: BareAnswer): boolean {
  return FOR_EVERYONE.test(headers["cache-control"] ?? "");
}

/**
 * Completes `Vary` in the response of a call, if caches may keep it. The response depends on who calls, unless its
 * `cache-control` allows all callers to share it.
 *
 * @param hasOneForm Whether the response is a single value that every caller gets in this form.
 */
export function withVary(answer: BareAnswer, method: string, hasOneForm: boolean = false): BareAnswer {
  if (method !== "GET" && method !== "HEAD") return answer;
  const { headers } = answer;
  const names = isForEveryone(answer) ? BY_FORMAT : BY_FORMAT_AND_CALLER;
  // Some caches, such as Hono's, keep no response that has the header at all.
  if (hasOneForm && names === BY_FORMAT && headers.vary === undefined) return answer;
  return { ...answer, headers: { ...headers, vary: joinVary(headers.vary, names) } };
}
