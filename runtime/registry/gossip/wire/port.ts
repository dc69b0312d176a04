/**
 * The network port of a gossip member. It carries messages in UDP datagrams, and one request with its response on each
 * TCP connection.
 *
 * @module
 */

import { messageOf } from "../../../base/model/errors.ts";
import type { Clock } from "../../../base/system/clock.ts";
import { isLoopback } from "../../../base/system/host_port.ts";
import type { Logger } from "../../../base/log/log.ts";
import {
  formatPeer,
  type PeerAddress,
  type PeerConnection,
  type PeerConnectionEvents,
  type PeerPort,
  type Peers,
} from "../../../base/system/peers.ts";
import { type Envelope, MAX_STREAM_BYTES, type StreamReader } from "./envelope.ts";
import type { GossipMessage } from "./messages.ts";

/** The response to a request, or why there is none. `refused`: nothing listens at the address. */
export type Reply = GossipMessage | { readonly type: "refused" };

/** The interface through which a member sends to other members. */
export interface GossipNetwork {
  /** Maximum total size of the messages in one datagram, in bytes. Each message needs 2 extra bytes for its length. */
  readonly capacity: number;
  /** Sends encoded messages in one datagram. */
  send(messages: readonly Uint8Array[], to: PeerAddress): void;
  /** Sends a request over TCP. It never rejects. @param timeout In ms. */
  request(message: GossipMessage, to: PeerAddress, timeout?: number): Promise<Reply>;
}

/** Handles incoming messages. Its methods throw if a message is invalid. */
export interface MessageHandler {
  /** Handles a message of a datagram. */
  receive(message: GossipMessage, from: PeerAddress): void;
  /** Returns the response to a request; `undefined` if there is none. */
  respond(request: GossipMessage): GossipMessage | undefined;
}

/** Options of {@link GossipPort}. */
export interface GossipPortOptions {
  /** Opens UDP and TCP sockets. */
  readonly peers: Peers;
  /** Adds and removes the ring's label and encryption. */
  readonly envelope: Envelope;
  /** Runs the timeouts of connections. */
  readonly clock: Clock;
  /** Logs messages that are rejected. */
  readonly log: Logger;
}

/** Largest datagram that is sent, in bytes. */
const MAX_DATAGRAM_BYTES = { network: 1_400, loopback: 8_000 };
/** How long a connection may be open, in ms. */
const CONNECTION_TIMEOUT = 10_000;
/**
 * Limits for all incoming connections together. With too many connections, the oldest is closed. With too many buffered
 * bytes, the connection with the most bytes is closed.
 */
const INCOMING_LIMITS = { count: 256, bytes: 2 * MAX_STREAM_BYTES };
/** Shortest time between two warnings, in ms. */
const WARN_INTERVAL = 60_000;

interface IncomingConnection {
  bytes: number;
  close(): void;
}

/** Implements {@link GossipNetwork} with UDP and TCP sockets. */
export class GossipPort implements GossipNetwork {
  /** Receives the incoming messages. Until the handler is set, messages are ignored. */
  handler: MessageHandler | undefined;
  capacity = 0;
  /** Bytes sent and received, and messages rejected. */
  readonly counts = { sent: 0, received: 0, rejected: 0 };
  readonly #options: GossipPortOptions;
  readonly #incomingConnections = new Set<IncomingConnection>();
  readonly #finishRequestCallbacks = new Set<(reply: Reply) => void>();
  #port: PeerPort | undefined;
  #secondPort: PeerPort | undefined;
  #lastRejection: { readonly at: number; readonly text: string } | undefined;
  #bufferedBytes = 0;
  #warnedAt = -Infinity;

  constructor(options: GossipPortOptions) {
    this.#options = options;
  }

  /** Opens the port, and returns its number. Rejects with the system's error. */
  async open(address: PeerAddress): Promise<number> {
    const { envelope } = this.#options;
    this.capacity = (isLoopback(address.ip) ? MAX_DATAGRAM_BYTES.loopback : MAX_DATAGRAM_BYTES.network) -
      envelope.overhead;
    this.#port = await this.#bind(address);
    return this.#port.port;
  }

  /** Starts to listen at a second address as well. Rejects with the system's error. */
  async openAlso(address: PeerAddress): Promise<void> {
    this.#secondPort = await this.#bind(address);
    if (this.#port === undefined) this.#secondPort.close();
  }

  /**
   * The sender and the reason of the last rejected message, if it was rejected within the last minute; otherwise
   * `undefined`.
   */
  get recentRejection(): string | undefined {
    const { at = -Infinity, text } = this.#lastRejection ?? {};
    return this.#options.clock.now() - at < WARN_INTERVAL ? text : undefined;
  }

  #bind(address: PeerAddress): Promise<PeerPort> {
    const { peers, envelope } = this.#options;
    return peers.bind({
      ...address,
      datagram: (data, from) => {
        this.counts.received += data.length;
        try {
          for (const message of envelope.readDatagram(data)) this.handler?.receive(message, from);
        } catch (error) {
          this.reject(error, from);
        }
      },
      accept: (connection, from) => this.#accept(connection, from),
    });
  }

  send(messages: readonly Uint8Array[], to: PeerAddress): void {
    this.#port?.send(this.#countSent(this.#options.envelope.datagram(messages)), to);
  }

  request(message: GossipMessage, to: PeerAddress, timeout = CONNECTION_TIMEOUT): Promise<Reply> {
    const { envelope, clock } = this.#options;
    return new Promise((resolve) => {
      if (this.#port === undefined) return resolve(errorReply("the registry is closed"));
      const finishRequest = (reply: Reply) => {
        this.#finishRequestCallbacks.delete(finishRequest);
        timer.cancel();
        connection.close();
        resolve(reply);
      };
      const readMessage = envelope.streamReader("response");
      const connection = this.#port.connect(to, {
        data: (chunk) => {
          this.counts.received += chunk.length;
          try {
            const response = readMessage(chunk);
            if (response !== undefined) finishRequest(response);
          } catch (error) {
            finishRequest(errorReply(messageOf(error)));
          }
        },
        closed: (refused) =>
          finishRequest(refused ? { type: "refused" } : errorReply("the connection failed or was closed")),
      });
      const timer = clock.after(timeout, () => finishRequest(errorReply(`no response within ${timeout} ms`)));
      this.#finishRequestCallbacks.add(finishRequest);
      connection.write(this.#countSent(envelope.stream(message, "request")));
    });
  }

  /** Counts a message that is rejected. Anyone can send invalid messages, so at most one rejection is logged per minute. */
  reject(error: unknown, from: PeerAddress): void {
    const { clock, log } = this.#options;
    const rejectedCount = ++this.counts.rejected;
    this.#lastRejection = { at: clock.now(), text: `from ${formatPeer(from)}: ${messageOf(error)}` };
    if (clock.now() < this.#warnedAt + WARN_INTERVAL) return;
    this.#warnedAt = clock.now();
    log.warn("gossip message rejected", {
      from: formatPeer(from),
      reason: messageOf(error),
      total: rejectedCount,
    });
  }

  /** Closes the port and all connections. */
  close(): void {
    this.#port?.close();
    this.#secondPort?.close();
    this.#port = this.handler = undefined;
    for (const incoming of this.#incomingConnections) incoming.close();
    for (const finishRequest of this.#finishRequestCallbacks) {
      finishRequest(errorReply("the registry is closed"));
    }
  }

  /** Reads one request and responds. The peer then closes the connection. */
  #accept(connection: PeerConnection, from: PeerAddress): PeerConnectionEvents {
    const { envelope, clock } = this.#options;
    let readMessage: StreamReader | undefined = envelope.streamReader("request");
    const close = () => {
      if (!this.#incomingConnections.delete(incoming)) return;
      this.#bufferedBytes -= incoming.bytes;
      readMessage = undefined;
      timer.cancel();
      connection.close();
    };
    const incoming: IncomingConnection = { bytes: 0, close };
    const timer = clock.after(CONNECTION_TIMEOUT, close);
    if (this.#incomingConnections.add(incoming).size > INCOMING_LIMITS.count) {
      this.#incomingConnections.values().next().value!.close();
    }
    const respond = (response: GossipMessage | undefined) => {
      readMessage = undefined;
      if (response === undefined) return close();
      const bytes = this.#countSent(envelope.stream(response, "response"));
      connection.write(bytes);
      this.#trackBufferedBytes(incoming, bytes.length);
    };
    return {
      closed: close,
      data: (chunk) => {
        this.counts.received += chunk.length;
        this.#trackBufferedBytes(incoming, chunk.length);
        try {
          const request = readMessage?.(chunk);
          if (request !== undefined) respond(this.handler?.respond(request));
        } catch (error) {
          this.reject(error, from);
          respond(errorReply("the peer rejected the request: see its log"));
        }
      },
    };
  }

  #trackBufferedBytes(incoming: IncomingConnection, bytes: number): void {
    incoming.bytes += bytes;
    this.#bufferedBytes += bytes;
    if (this.#bufferedBytes > INCOMING_LIMITS.bytes) {
      [...this.#incomingConnections].reduce((a, b) => a.bytes >= b.bytes ? a : b).close();
    }
  }

  #countSent(bytes: Uint8Array): Uint8Array {
    this.counts.sent += bytes.length;
    return bytes;
  }
}

function errorReply(error: string): GossipMessage {
  return { type: "error", error };
}
