/**
 * What the author of a transport over sockets writes.
 *
 * @module
 */

import type { Node } from "../../model/record/record.ts";
import type { Peer } from "../../system/host.ts";

/** A connection that carries binary messages, whole and in order. */
export interface TransportSocket {
  /**
   * The messages of the other side, each in bytes of its own. Ends when the connection is closed; throws if it breaks.
   * muon reads it once, from the start.
   */
  readonly messages: AsyncIterable<Uint8Array>;
  /** Sends a message. If you return a promise, muon sends the next one when it has resolved. */
  send(message: Uint8Array): Promise<void> | void;
  /** Closes the connection, after the messages that were sent. */
  close(): Promise<void> | void;
}

/** What listens for connections. */
export interface SocketListener {
  /** Address that callers find in the node's record. */
  readonly address: string;
  /** Stops listening. muon closes the connections. */
  close(): Promise<void> | void;
}

/** What the author of a transport over sockets writes. */
export interface SocketTransport {
  /** Name of the transport: the one of its plugin. */
  readonly name: string;
  /** Connects to a node. `signal` ends the attempt. */
  dial(node: Node, options: { readonly signal: AbortSignal | undefined }): Promise<TransportSocket>;
  /** Listens for connections, and gives each to `accept`. @default {services cannot use the transport, callers can} */
  listen?(
    accept: (socket: TransportSocket, peer?: Peer) => void,
  ): Promise<SocketListener> | SocketListener;
  /** Largest message that a socket carries, in bytes, from 131,072. @default {1_048_576} */
  readonly maxMessage?: number;
  /** Whether the transport reaches a node. @default {it does if the node's record lists the transport's name} */
  speaks?(node: Node): boolean;
  /** Closes what the transport shares between its connections. */
  close?(): Promise<void> | void;
}
