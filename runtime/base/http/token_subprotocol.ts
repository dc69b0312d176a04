/**
 * The subprotocol of a WebSocket that a host must not repeat, because it is a secret.
 *
 * @module
 */

/** The prefix of the subprotocol that carries the bearer token, percent-encoded. */
export const TOKEN_PREFIX = "muon.token.";
