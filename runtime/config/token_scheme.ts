/**
 * The scheme of a token, which is the word before the token in the `authorization` header. muon always accepts
 * `Bearer`, and `--auth_scheme` names a second scheme.
 *
 * @module
 */

import type { Logger } from "../base/log/log.ts";
import { isTokenScheme, SCHEME_RULE } from "./authorization.ts";
import type { Resource } from "../base/model/context.ts";

/** The scheme that muon's clients and its cookie send. */
export const BEARER = "Bearer";

/**
 * Returns the scheme that the setting `auth_scheme` names. An invalid value gives a warning and `Bearer` instead of an
 * error, because a program may have its own setting of that name.
 */
export function schemeOf(setting: string | undefined, log: Pick<Logger, "warn">): string {
  if (setting === undefined || isTokenScheme(setting)) return setting ?? BEARER;
  // Do not log the value, because it may be a whole header with its token.
  log.warn(`tokens need the scheme Bearer: for muon, the setting auth_scheme must be ${SCHEME_RULE}`);
  return BEARER;
}

/** The resource that provides the token scheme which `--auth_scheme` names. */
export const tokenScheme: Resource<string> = {
  name: "auth scheme",
  lasting: true,
  open: ({ setting, log }) => schemeOf(setting("--auth_scheme", BEARER), log),
};

/**
 * Extracts the token from the value of an `authorization` header whose scheme is `Bearer` or `scheme`. Returns
 * `undefined` for any other value.
 */
export function tokenIn(authorization: string | null | undefined, scheme: string): string | undefined {
  const [, sentScheme = "", token] = /^(\S+) +(\S+)$/.exec(authorization ?? "") ?? [];
  return [BEARER, scheme].some((accepted) => accepted.toLowerCase() === sentScheme.toLowerCase())
    ? token
    : undefined;
}
