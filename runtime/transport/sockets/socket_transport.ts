/**
 * The interfaces that the author of a socket-based transport implements.
 *
 * @module
 */

import type { Node } from "../../base/model/record/record.ts";
import type { Peer } from "../../base/http/host.ts";

/** A connection that carries binary messages, whole and in order. */
export interface TransportSocket {
  /**
   * The messages from the peer. Each message must have its own bytes, which are not reused. The iteration ends when the
   * connection is closed, and throws if the connection breaks. muon reads it once, from the start.
   */
  readonly messages: AsyncIterable<Uint8Array>;
  /** Sends a message. If you return a promise, muon sends the next message only when that promise has resolved. */
  send(message: Uint8Array): Promise<void> | void;
  /** Closes the connection, after the messages that were sent. */
  close(): Promise<void> | void;
}

/** A running listener for connections, as {@link SocketTransport.listen} returns it. */
export interface SocketListener {
  /** Address that callers find in the node's record. */
  readonly address: string;
  /** Stops listening. muon closes the connections. */
  close(): Promise<void> | void;
}

/** The interface that the author of a socket-based transport implements. */
export interface SocketTransport {
  /** Name of the transport, which is the same as the name of its plugin. */
  readonly name: string;
  /** Connects to a node. Aborting `signal` cancels the attempt. */
  dial(node: Node, options: { readonly signal: AbortSignal | undefined }): Promise<TransportSocket>;
  /** Listens for connections, and passes each to `accept`. @default {callers can use the transport, but services cannot} */
  listen?(
    accept: (socket: TransportSocket, peer?: Peer) => void,
  ): Promise<SocketListener> | SocketListener;
  /** Largest message that a socket carries, in bytes. It must be at least 131,072. @default {1_048_576} */
  readonly maxMessage?: number;
  /** Whether the transport can reach a node. @default {true if the node's record lists the transport's name} */
  speaks?(node: Node): boolean;
  /** Closes the resources that the transport shares between its connections. */
  close?(): Promise<void> | void;
}
