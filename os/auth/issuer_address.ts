/**
 * Reads the values of `--auth` and `--api_auth` that name an identity provider.
 *
 * @module
 */

/** Where the keys of an identity provider are. */
export interface IssuerAddress {
  /** The auth plugin that verifies its tokens. */
  readonly plugin: "oidc" | "jwks";
  /** For `oidc`, the URLs of issuers with commas between them. For `jwks`, the URL of a key set. */
  readonly address: string;
}

const KEY_SET = "jwks:";

/** Reads `https://ISSUER` or `jwks:URL`. Returns `undefined` for any other text. */
export function parseIssuerAddress(text: string): IssuerAddress | undefined {
  if (text.startsWith(KEY_SET)) return { plugin: "jwks", address: text.slice(KEY_SET.length) };
  return /^https?:/i.test(text) ? { plugin: "oidc", address: text } : undefined;
}
