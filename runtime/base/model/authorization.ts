/**
 * The conventions for a caller's token that guards, ports and the gateway share.
 *
 * @module
 */

import { type Context, type ValueKey, valueKey } from "./context.ts";

/** An account whose token was verified. */
export interface VerifiedAccount {
  /** The id of the account. */
  readonly id: string;
  /** The scopes that the account's token grants. */
  readonly scopes: readonly string[];
  /** The claims of the account's token. */
  readonly claims: Readonly<Record<string, unknown>>;
  /** The token's issuer, if several are accepted. @default {the id alone identifies the account} */
  readonly issuer?: string;
}

/** The key of the context value that holds the account which a guard has verified for a call or an event. */
export const ACCOUNT: ValueKey<VerifiedAccount | undefined> = /* @__PURE__ */ valueKey("account", undefined);

/** The metadata key in which a gateway with several issuers names the issuer of the account in `muon-account`. */
export const ACCOUNT_ISSUER = "muon-account-issuer";

/**
 * Returns the issuer of a call's account, if accounts of several issuers may have its id. With one issuer the result is
 * `undefined`, so that a provider keeps its users' data when it moves to another address.
 */
export function issuerOf({ values, metadata }: Pick<Context, "values" | "metadata">): string | undefined {
  const account = values.get(ACCOUNT);
  return account === undefined ? metadata.get(ACCOUNT_ISSUER) : account.issuer;
}

/**
 * The name of the cookie that holds a token. With the prefix `__Host-`, browsers do not let other subdomains set the
 * cookie.
 */
export const TOKEN_COOKIE = "__Host-muon-token";

/** A key in the metadata of an endpoint's record. Its value is `true` if the method accepts calls with an invalid token. */
export const IGNORES_TOKEN = "ignoresToken";

/**
 * Matches the authorization schemes that a browser sends automatically, for example to a proxy that has asked for a
 * password.
 */
const BROWSER_SCHEME = /^(?:Basic|Digest|Negotiate|NTLM) /i;

/** Whether the value of an `authorization` header is meant as a token. The token does not have to be valid. */
export function hasToken(authorization: string | null | undefined): authorization is string {
  return typeof authorization === "string" && !BROWSER_SCHEME.test(authorization);
}

/** Describes, for error messages, the values that {@link isTokenScheme} accepts. */
export const SCHEME_RULE = "one word, such as Token, and not Basic, Digest, Negotiate or NTLM";

/** Whether a word can be used as the scheme before a token in the `authorization` header, as `Bearer` is. */
export function isTokenScheme(word: string): boolean {
  return /^[\w.-]+$/.test(word) && hasToken(`${word} `);
}
