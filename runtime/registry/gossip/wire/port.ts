/**
 * The port of a member: messages in datagrams, and one request with its response on each TCP connection.
 *
 * @module
 */

import { messageOf } from "../../../model/errors.ts";
import type { Clock } from "../../../system/clock.ts";
import { isLoopback } from "../../../system/host_port.ts";
import type { Logger } from "../../../system/log.ts";
import {
  formatPeer,
  type PeerAddress,
  type PeerConnection,
  type PeerConnectionEvents,
  type PeerPort,
  type Peers,
} from "../../../system/peers.ts";
import { type Envelope, MAX_STREAM, type StreamReader } from "./envelope.ts";
import type { Message } from "./messages.ts";

/** The response to a request, or why there is none. `refused`: nothing listens at the address. */
export type Reply = Message | { readonly type: "refused" };

/** How a member reaches others. */
export interface GossipNetwork {
  /** Bytes that the messages of one datagram may have. Each message counts 2 bytes more. */
  readonly capacity: number;
  /** Sends encoded messages in one datagram. */
  send(messages: readonly Uint8Array[], to: PeerAddress): void;
  /** Sends a request over TCP. It never rejects. @param timeout In ms. */
  request(message: Message, to: PeerAddress, timeout?: number): Promise<Reply>;
}

/** Handles the messages that arrive. It throws if one is invalid. */
export interface MessageHandler {
  /** Handles a message of a datagram. */
  receive(message: Message, from: PeerAddress): void;
  /** Returns the response to a request; `undefined` if there is none. */
  respond(request: Message): Message | undefined;
}

/** Options of {@link GossipPort}. */
export interface GossipPortOptions {
  /** Sockets. */
  readonly peers: Peers;
  /** Keys and label. */
  readonly envelope: Envelope;
  /** Clock. */
  readonly clock: Clock;
  /** Logs messages that are rejected. */
  readonly log: Logger;
}

/** Largest datagram that is sent, in bytes. */
const DATAGRAM = { network: 1_400, loopback: 8_000 };
/** How long a connection may be open, in ms. */
const TIMEOUT = 10_000;
/** Limits for all incoming connections together. Above them, the oldest or the largest one is closed. */
const INCOMING = { count: 256, bytes: 2 * MAX_STREAM };
/** Shortest time between two warnings, in ms. */
const WARN_INTERVAL = 60_000;

interface Incoming {
  bytes: number;
  close(): void;
}

/** A {@link GossipNetwork} on sockets. */
export class GossipPort implements GossipNetwork {
  /** Gets the messages. Until it is set, they are ignored. */
  handler: MessageHandler | undefined;
  capacity = 0;
  /** Bytes sent and received, and messages rejected. */
  readonly counts = { sent: 0, received: 0, rejected: 0 };
  readonly #options: GossipPortOptions;
  readonly #incoming = new Set<Incoming>();
  readonly #outgoing = new Set<(reply: Reply) => void>();
  #port: PeerPort | undefined;
  #furtherPort: PeerPort | undefined;
  #rejection: { readonly at: number; readonly text: string } | undefined;
  #buffered = 0;
  #warned = -Infinity;

  constructor(options: GossipPortOptions) {
    this.#options = options;
  }

  /** Opens the port, and returns its number. Rejects with the system's error. */
  async open(address: PeerAddress): Promise<number> {
    const { envelope } = this.#options;
    this.capacity = (isLoopback(address.ip) ? DATAGRAM.loopback : DATAGRAM.network) - envelope.overhead;
    this.#port = await this.#bind(address);
    return this.#port.port;
  }

  /** Also receives at a second address. Rejects with the system's error. */
  async openAlso(address: PeerAddress): Promise<void> {
    this.#furtherPort = await this.#bind(address);
    if (this.#port === undefined) this.#furtherPort.close();
  }

  /** From where and why a message was rejected within the last minute; `undefined` if none was. */
  get recentRejection(): string | undefined {
    const { at = -Infinity, text } = this.#rejection ?? {};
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
    this.#port?.send(this.#count(this.#options.envelope.datagram(messages)), to);
  }

  request(message: Message, to: PeerAddress, timeout = TIMEOUT): Promise<Reply> {
    const { envelope, clock } = this.#options;
    return new Promise((resolve) => {
      if (this.#port === undefined) return resolve(failure("the registry is closed"));
      const finish = (reply: Reply) => {
        this.#outgoing.delete(finish);
        timer.cancel();
        connection.close();
        resolve(reply);
      };
      const read = envelope.streamReader("response");
      const connection = this.#port.connect(to, {
        data: (chunk) => {
          this.counts.received += chunk.length;
          try {
            const response = read(chunk);
            if (response !== undefined) finish(response);
          } catch (error) {
            finish(failure(messageOf(error)));
          }
        },
        closed: (refused) =>
          finish(refused ? { type: "refused" } : failure("the connection failed or was closed")),
      });
      const timer = clock.after(timeout, () => finish(failure(`no response within ${timeout} ms`)));
      this.#outgoing.add(finish);
      connection.write(this.#count(envelope.stream(message, "request")));
    });
  }

  /** Counts a message that cannot be used. Anyone can send those, so at most one is logged each minute. */
  reject(error: unknown, from: PeerAddress): void {
    const { clock, log } = this.#options;
    const total = ++this.counts.rejected;
    this.#rejection = { at: clock.now(), text: `from ${formatPeer(from)}: ${messageOf(error)}` };
    if (clock.now() < this.#warned + WARN_INTERVAL) return;
    this.#warned = clock.now();
    log.warn("gossip message rejected", { from: formatPeer(from), reason: messageOf(error), total });
  }

  /** Closes the port and all connections. */
  close(): void {
    this.#port?.close();
    this.#furtherPort?.close();
    this.#port = this.handler = undefined;
    for (const incoming of this.#incoming) incoming.close();
    for (const finish of this.#outgoing) finish(failure("the registry is closed"));
  }

  /** Reads one request and responds. The peer then closes the connection. */
  #accept(connection: PeerConnection, from: PeerAddress): PeerConnectionEvents {
    const { envelope, clock } = this.#options;
    let read: StreamReader | undefined = envelope.streamReader("request");
    const close = () => {
      if (!this.#incoming.delete(incoming)) return;
      this.#buffered -= incoming.bytes;
      read = undefined;
      timer.cancel();
      connection.close();
    };
    const incoming: Incoming = { bytes: 0, close };
    const timer = clock.after(TIMEOUT, close);
    if (this.#incoming.add(incoming).size > INCOMING.count) this.#incoming.values().next().value!.close();
    const respond = (response: Message | undefined) => {
      read = undefined;
      if (response === undefined) return close();
      const bytes = this.#count(envelope.stream(response, "response"));
      connection.write(bytes);
      this.#reserve(incoming, bytes.length);
    };
    return {
      closed: close,
      data: (chunk) => {
        this.counts.received += chunk.length;
        this.#reserve(incoming, chunk.length);
        try {
          const request = read?.(chunk);
          if (request !== undefined) respond(this.handler?.respond(request));
        } catch (error) {
          this.reject(error, from);
          respond(failure("the peer rejected the request: see its log"));
        }
      },
    };
  }

  #reserve(incoming: Incoming, bytes: number): void {
    incoming.bytes += bytes;
    this.#buffered += bytes;
    if (this.#buffered > INCOMING.bytes) {
      [...this.#incoming].reduce((a, b) => a.bytes >= b.bytes ? a : b).close();
    }
  }

  #count(bytes: Uint8Array): Uint8Array {
    this.counts.sent += bytes.length;
    return bytes;
  }
}

function failure(error: string): Message {
  return { type: "error", error };
}
