/**
 * The protocol of a typed WebSocket, which the browser's client and a site share.
 *
 * A browser cannot set headers on a WebSocket, so the client sends three subprotocols instead: {@link TYPED_SOCKET},
 * the name of the method, and its token. The server selects only the first. Each message of the client is an input item
 * as tagged JSON, and an empty message ends the input. A message of the server is either `TYPED_OUTPUT_MARK` followed
 * by an output as tagged JSON, or a {@link SocketNotice}.
 *
 * @module
 */

/** The subprotocol of a socket whose messages are tagged JSON. */
export const TYPED_SOCKET = "muon.typed";
/** The prefix of the subprotocol that carries `SERVICE/METHOD`, percent-encoded. */
export const METHOD_PREFIX = "muon.method.";
/** A control message of the server, as opposed to an output. */
export interface SocketNotice {
  /** The error that ends the call. This is the last message. */
  readonly error?: unknown;
  /**
   * Set when the method has returned. A close code could not signal that, because a proxy may close a socket with any
   * code.
   */
  readonly end?: true;
  /**
   * The kind of method that is running. This is the first message after a call was admitted. The server repeats it as a
   * heartbeat, because a web page cannot see WebSocket pings.
   */
  readonly method?: { readonly streams: boolean; readonly endless: boolean };
}
