/**
 * Gives the path of a file one spelling, so that a guard for `/@team/*` cannot be passed with `/%40team/plan.txt`. Other
 * spellings are redirected, because pages link to them: a bundler may write `%40` for `@`.
 *
 * @module
 */

import { pathOf } from "../../runtime/rest/front_door.ts";
import type { BareAnswer } from "../../runtime/system/host.ts";
import { pathOfUrl } from "../../runtime/system/request_path.ts";
import type { Unrouted } from "../routing/handler.ts";

const ESCAPE = /%[\da-f]{2}/gi;
/** Hono does not decode the reserved characters among these, and its first releases decode nothing. */
const NEVER_ESCAPED = /[\w.$&+,;=@-]/;

/** Whether a request for a file must have the file's one spelling. */
export function needsOneSpelling({ isWeb = false, anySpelling = false }: Unrouted): boolean {
  return isWeb && !anySpelling;
}

/** Returns a path without the escapes that hide a character from a guard. */
export function spellingOf(path: string): string {
  return path.replace(ESCAPE, (escape) => {
    const character = String.fromCharCode(Number.parseInt(escape.slice(1), 16));
    return NEVER_ESCAPED.test(character) ? character : character === "?" ? "%3F" : escape;
  });
}

/** Redirects a request to another path. A relative location also works behind a proxy with a prefix. */
export function redirectTo(
  spelled: string,
  { request, path }: Pick<Unrouted, "request" | "path">,
): BareAnswer {
  const root = "../".repeat(path.split("/").length - 2) || "./";
  const query = (request.path ?? pathOfUrl(request.url)).slice(pathOf(request).length);
  return { status: 302, headers: { location: root + spelled.slice(1) + query }, body: null };
}
