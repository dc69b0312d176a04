/**
 * The word before a token in `authorization`. muon always reads `Bearer`, and `--auth_scheme` names a second scheme.
 *
 * @module
 */

import type { Logger } from "../system/log.ts";
import { isTokenScheme, SCHEME_RULE } from "./authorization.ts";
import type { Resource } from "./context.ts";

/** The scheme that muon's clients and its cookie send. */
export const BEARER = "Bearer";

/**
 * Returns the scheme that the setting `auth_scheme` names. A value that is no scheme of tokens counts as `Bearer`, because
 * a program may have a setting of that name.
 */
export function schemeOf(setting: string | undefined, log: Pick<Logger, "warn">): string {
  if (setting === undefined || isTokenScheme(setting)) return setting ?? BEARER;
  // The value is not shown, as it may be a whole header with its token.
  log.warn(`tokens need the scheme Bearer: for muon, the setting auth_scheme must be ${SCHEME_RULE}`);
  return BEARER;
}

/** The scheme of `--auth_scheme`. */
export const tokenScheme: Resource<string> = {
  name: "auth scheme",
  lasting: true,
  open: ({ setting, log }) => schemeOf(setting("--auth_scheme", BEARER), log),
};

/** Returns the token in a value of `authorization` with `Bearer` or with this scheme; `undefined` if it has none. */
export function tokenIn(authorization: string | null | undefined, scheme: string): string | undefined {
  const [, sent = "", token] = /^(\S+) +(\S+)$/.exec(authorization ?? "") ?? [];
  return [BEARER, scheme].some((known) => known.toLowerCase() === sent.toLowerCase()) ? token : undefined;
}
