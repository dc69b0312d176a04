/**
 * What the browser's client and a site agree on for a typed WebSocket.
 *
 * A browser cannot set headers on a WebSocket, so the client offers subprotocols: {@link TYPED_SOCKET}, the name of the
 * method, and its token. The server selects only the first. Each message of the client is an item as tagged JSON, and an
 * empty message ends the input. A message of the server is an output as tagged JSON after `TYPED_OUTPUT_MARK`, or a
 * {@link SocketNotice}.
 *
 * @module
 */

/** The subprotocol of a socket whose messages are tagged JSON. */
export const TYPED_SOCKET = "muon.typed";
/** Begins the subprotocol that has `SERVICE/METHOD`, percent-encoded. */
export const METHOD_PREFIX = "muon.method.";
/** Begins the subprotocol that has the bearer token, percent-encoded. */
export const TOKEN_PREFIX = "muon.token.";

/** A message of the server that is no output. */
export interface SocketNotice {
  /** The error that ends the call. This is the last message. */
  readonly error?: unknown;
  /** The method has returned. A close code would not show that, because a proxy may close a socket with any code. */
  readonly end?: true;
  /**
   * What kind of method runs. This is the first message of a call that was admitted. The server repeats it as a heartbeat,
   * because a page cannot see pings.
   */
  readonly method?: { readonly streams: boolean; readonly endless: boolean };
}
