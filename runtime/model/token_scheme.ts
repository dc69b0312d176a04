/**
 * The word before a token in `authorization`. muon always reads `Bearer`, and `--auth_scheme` names a second scheme.
 *
 * @module
 */

import { hasToken } from "./authorization.ts";
import type { Resource } from "./context.ts";

/** The scheme that muon's clients and its cookie send. */
export const BEARER = "Bearer";

/**
 * Returns the scheme that a value of `--auth_scheme` names.
 *
 * @throws {TypeError} If it is not one word, or browsers send it by themselves.
 */
export function parseScheme(setting: string = BEARER): string {
  if (/^[\w.-]+$/.test(setting) && hasToken(`${setting} `)) return setting;
  // The value is not shown, as it may be a whole header with its token.
  throw new TypeError(
    "The setting auth_scheme must be one word, such as Token, and not Basic, Digest, Negotiate or NTLM",
  );
}

/** The scheme of `--auth_scheme`. */
export const tokenScheme: Resource<string> = {
  name: "auth scheme",
  open: ({ setting }) => parseScheme(setting("--auth_scheme", BEARER)),
};

/** Returns the token in a value of `authorization` with `Bearer` or with this scheme; `undefined` if it has none. */
export function tokenIn(authorization: string | null | undefined, scheme: string): string | undefined {
  const [, sent = "", token] = /^(\S+) +(\S+)$/.exec(authorization ?? "") ?? [];
  return [BEARER, scheme].some((known) => known.toLowerCase() === sent.toLowerCase()) ? token : undefined;
}
