/**
 * What guards, ports and the gateway agree on about a caller's token.
 *
 * @module
 */

import { type ValueKey, valueKey } from "./context.ts";

/** An account whose token was verified. */
export interface VerifiedAccount {
  /** Its id. */
  readonly id: string;
  /** What its token permits. */
  readonly scopes: readonly string[];
  /** The claims of its token. */
  readonly claims: Readonly<Record<string, unknown>>;
}

/** The account that a guard has found for a call or an event. */
export const ACCOUNT: ValueKey<VerifiedAccount | undefined> = /* @__PURE__ */ valueKey("account", undefined);

/** Name of the cookie with a token. With this prefix, browsers let no other subdomain set it. */
export const TOKEN_COOKIE = "__Host-muon-token";

/** Key in the metadata of an endpoint's record. It is `true` if the method takes calls whose token is not valid. */
export const IGNORES_TOKEN = "ignoresToken";

/** The schemes that a browser sends by itself, as to a proxy that has asked for a password. */
const BROWSER_SCHEME = /^(?:Basic|Digest|Negotiate|NTLM) /i;

/** Whether a value of `authorization` is meant as a token, valid or not. */
export function hasToken(authorization: string | null | undefined): authorization is string {
  return typeof authorization === "string" && !BROWSER_SCHEME.test(authorization);
}

/** What {@link isTokenScheme} asks of a value, for messages. */
export const SCHEME_RULE = "one word, such as Token, and not Basic, Digest, Negotiate or NTLM";

/** Whether a word can stand before tokens in `authorization`. */
export function isTokenScheme(word: string): boolean {
  return /^[\w.-]+$/.test(word) && hasToken(`${word} `);
}
