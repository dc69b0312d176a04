/**
 * Reads the values of `--auth` and `--api_auth` that name an identity provider.
 *
 * @module
 */

/** The location of an identity provider's keys. */
export interface IssuerAddress {
  /** The auth plugin that verifies the provider's tokens. */
  readonly plugin: "oidc" | "jwks";
  /** For `oidc`, the URLs of issuers, separated by commas. For `jwks`, the URL of a key set. */
  readonly address: string;
}

const KEY_SET_PREFIX = "jwks:";

/** Reads `https://ISSUER` or `jwks:URL`. Returns `undefined` for any other text. */
export function parseIssuerAddress(text: string): IssuerAddress | undefined {
  if (text.startsWith(KEY_SET_PREFIX)) return { plugin: "jwks", address: text.slice(KEY_SET_PREFIX.length) };
  return /^https?:/i.test(text) ? { plugin: "oidc", address: text } : undefined;
}
