/**
 * Reads the account from the claims of a token. Providers differ in which claims hold the audience and the roles.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9068 | RFC 9068}.
 *
 * @module
 */

import { isPlainObject } from "../shared/freeze.ts";
import { type Account, invalidToken } from "./auth.ts";

type Claims = Account["claims"];

/** The audiences that a token must have, and the claims from which its audience and its scopes are read. */
export interface ClaimRules {
  /**
   * A token must have one of these audiences. If `undefined`, any audience is accepted, including tokens for other
   * programs.
   */
  readonly audiences: readonly string[] | undefined;
  /** The claims that may hold the audience. The first of them that a token has is used. @default {["aud"]} */
  readonly audienceClaims?: readonly string[] | undefined;
  /** The claims that hold scopes. The values of all of them are combined. @default {`scope`, else `scp`} */
  readonly scopeClaims?: readonly string[] | undefined;
}

/** Splits a comma-separated setting into its items. Returns `undefined` if there are no items. */
export function splitCommaList(setting: string | undefined): readonly string[] | undefined {
  const items = setting?.split(",").map((item) => item.trim()).filter((item) => item !== "");
  return items?.length ? items : undefined;
}

/**
 * Returns the rules that an audience, `--auth_audience_claims` and `--auth_scope_claims` describe.
 *
 * @param audience One audience, or several separated by commas.
 */
export function claimRules(
  audience: string | undefined,
  setting: (name: string) => string | undefined,
): ClaimRules {
  return {
    audiences: audience === undefined ? undefined : splitCommaList(audience) ?? [audience],
    audienceClaims: splitCommaList(setting("auth_audience_claims")),
    scopeClaims: splitCommaList(setting("auth_scope_claims")),
  };
}

/**
 * Returns the account that verified claims describe.
 *
 * @throws {MuonError} `unauthenticated` if the claims have another audience, or no subject.
 */
export function accountFromClaims(claims: Claims, rules: ClaimRules): Account {
  checkAudience(claims, rules);
  const { sub } = claims;
  if (typeof sub !== "string" || sub === "") throw invalidToken("it has no subject (sub)");
  const { scopeClaims = [claims.scope === undefined ? "scp" : "scope"] } = rules;
  return { id: sub, scopes: [...new Set(scopeClaims.flatMap((name) => scopesIn(claims, name)))], claims };
}

/** The values of the claim `typ` with which Keycloak marks tokens that are no access tokens. */
const OTHER_CLAIMED_TYPES: readonly unknown[] = ["ID", "Refresh", "Offline", "Logout"];
const OTHER_HEADER_TYPE = /^(?:application\/)?(?:id_token|logout|secevent)\+jwt$/i;
const LOGOUT_EVENT = "http://schemas.openid.net/event/backchannel-logout";

/**
 * Whether a token shows that it is no access token, but an ID token, a refresh token or the notice of a logout.
 *
 * @param headerType The field `typ` of the token's header.
 */
export function isNoAccessToken(claims: Claims, headerType: unknown): boolean {
  return claims.token_use === "id" || OTHER_CLAIMED_TYPES.includes(claims.typ) ||
    claims.at_hash !== undefined ||
    LOGOUT_EVENT in Object(claims.events) || OTHER_HEADER_TYPE.test(String(headerType));
}

function checkAudience(claims: Claims, { audiences, audienceClaims }: ClaimRules): void {
  if (audiences === undefined) return;
  const claimNames = audienceClaims ?? ["aud"];
  const name = claimNames.find((item) => claimAt(claims, item) !== undefined);
  if (
    name !== undefined && [claimAt(claims, name)].flat().some((item) => audiences.includes(item as string))
  ) {
    return;
  }
  const problem = name === undefined
    ? `it has no audience (${claimNames.join(", ")})`
    : `it has another audience (${name})`;
  throw invalidToken(`${problem}; it must be "${audiences.join('" or "')}"`);
}

function scopesIn(claims: Claims, name: string): readonly string[] {
  const value = claimAt(claims, name);
  // Split only `scope` and `scp` at spaces: a role such as "Former admin" must not become the scope "admin".
  const isSpaceSeparated = typeof value === "string" && (name === "scope" || name === "scp");
  const values: readonly unknown[] = isSpaceSeparated ? value.split(" ") : [value].flat();
  return values.filter((item): item is string => typeof item === "string" && item !== "");
}

/**
 * Returns the claim at a dotted path such as `realm_access.roles`. A claim's name may contain dots itself, as in
 * `https://shop.example/roles`.
 */
function claimAt(claims: unknown, path: string): unknown {
  if (!isPlainObject(claims)) return undefined;
  if (Object.hasOwn(claims, path)) return claims[path];
  for (let dotIndex = path.lastIndexOf("."); dotIndex > 0; dotIndex = path.lastIndexOf(".", dotIndex - 1)) {
    const name = path.slice(0, dotIndex);
    const value = Object.hasOwn(claims, name) ? claimAt(claims[name], path.slice(dotIndex + 1)) : undefined;
    if (value !== undefined) return value;
  }
  return undefined;
}
