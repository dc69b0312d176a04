/**
 * Gives the path of a file one canonical spelling, so that a guard for `/@team/*` cannot be bypassed with
 * `/%40team/plan.txt`. Other spellings are redirected instead of refused, because pages link to them: a bundler may
 * write `%40` for `@`.
 *
 * @module
 */

import { pathOf } from "../rest/entry_checks.ts";
import type { BareAnswer } from "../../runtime/base/http/host.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";
import type { Unrouted } from "../routing/handler.ts";

const PERCENT_ESCAPE_PATTERN = /%[\da-f]{2}/gi;
/**
 * Matches the characters that the canonical spelling never percent-encodes. Encoded, they could slip past a guard: Hono
 * does not decode the reserved characters among them, and its first releases decode nothing.
 */
const NEVER_ESCAPED = /[\w.$&+,;=@-]/;

/** Returns the canonical spelling of a path, without the percent escapes that would hide a character from a guard. */
export function canonicalPathOf(path: string): string {
  return path.replace(PERCENT_ESCAPE_PATTERN, (escape) => {
    const character = String.fromCharCode(Number.parseInt(escape.slice(1), 16));
    return NEVER_ESCAPED.test(character) ? character : character === "?" ? "%3F" : escape;
  });
}

/** Redirects a request to another path. The location is relative, so that it also works behind a proxy with a prefix. */
export function redirectTo(
  targetPath: string,
  { request, path }: Pick<Unrouted, "request" | "path">,
): BareAnswer {
  const relativeRoot = "../".repeat(path.split("/").length - 2) || "./";
  const query = (request.path ?? pathOfUrl(request.url)).slice(pathOf(request).length);
  return { status: 302, headers: { location: relativeRoot + targetPath.slice(1) + query }, body: null };
}
