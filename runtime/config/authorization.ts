/**
 * Which values of the header `authorization` are tokens, and so which words `--auth_scheme` may name.
 *
 * @module
 */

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
