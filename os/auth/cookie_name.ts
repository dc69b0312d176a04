/**
 * The name of the token's cookie. It has a file of its own, so that a site reads the cookie without loading the logins.
 *
 * @module
 */

/**
 * The name of the cookie that holds a token. With the prefix `__Host-`, browsers do not let other subdomains set the
 * cookie.
 */
export const TOKEN_COOKIE = "__Host-muon-token";
