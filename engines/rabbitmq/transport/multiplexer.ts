/**
 * Multiplexes all virtual connections of a process over one queue.
 *
 * A message's `type` is `open`, `accept`, `data`, `probe` or `close`, and its `reply_to` is the sender's queue. Its
 * `correlation_id` is the caller's number of the connection, prefixed with `>` if the caller sends the message, and
 * with `<` otherwise. Messages are neither persistent nor acknowledged. muon.v1 needs each frame once and in order, so
 * a connection ends whenever a frame may have been lost.
 *
 * @module
 */

import type { Channel, Message } from "amqplib";
import { bufferOf } from "../../shared/node_streams.ts";
import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import type { TransportSocket } from "../../../runtime/transport/sockets/socket_transport.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { EMPTY } from "../../../runtime/base/util/bytes.ts";
import { closeChannel, type RabbitMq } from "../client/rabbitmq.ts";

/** How long a node may take to accept a connection, in ms. */
const ACCEPT_TIMEOUT = 5_000;
/**
 * How often idle connections are probed, in ms. Probes are needed because the server reports that a peer is gone only
 * to a process that sends to it.
 */
const PROBE_INTERVAL = 1_000;

/** Creates an exclusive queue that is deleted when its channel ends, and consumes the queue. */
export async function consumeExclusive(
  rabbit: RabbitMq,
  queue: string,
  receive: (message: Message) => void,
): Promise<Channel> {
  const channel = await rabbit.channel();
  try {
    const classicQueueArguments = { "x-queue-type": "classic" };
    await channel.assertQueue(queue, {
      durable: false,
      exclusive: true,
      autoDelete: true,
      arguments: classicQueueArguments,
    });
    await channel.consume(queue, (message) => message ? receive(message) : void closeChannel(channel), {
      noAck: true,
    });
    return channel;
  } catch (error) {
    void closeChannel(channel);
    throw error;
  }
}

/** One side of a virtual connection. */
class VirtualConnection {
  /** The peer's queue. On the caller's side, it is the node's address until the node accepts the connection. */
  peer: string;
  /** The correlation id of the messages that this side sends. */
  readonly id: string;
  readonly accepted = Promise.withResolvers<void>();
  /** `true` after a graceful close, the error after a failure, and `undefined` while the connection is open. */
  ended: Error | true | undefined;
  /** Whether the peer has sent anything since the last round of probes. */
  heard = true;
  #receivedMessages: Uint8Array[] = [];
  #wake: (() => void) | undefined;

  constructor(peer: string, id: string) {
    this.peer = peer;
    this.id = id;
  }

  receive(bytes: Uint8Array): void {
    this.#receivedMessages.push(bytes);
    this.#wake?.();
  }

  end(error?: Error): void {
    this.ended ??= error ?? true;
    this.accepted.resolve();
    this.#wake?.();
  }

  async *messages(): AsyncGenerator<Uint8Array, void> {
    for (;;) {
      if (this.#receivedMessages.length > 0) yield* this.#receivedMessages.splice(0);
      else if (this.ended === true) return;
      else if (this.ended !== undefined) throw this.ended;
      else await new Promise<void>((resolve) => this.#wake = resolve);
    }
  }
}

/** Options of {@link QueueMultiplexer.open}. */
export interface QueueMultiplexerOptions {
  /** The name of the queue on which this process receives. */
  readonly queue: string;
  /** The clock for timeouts and probes. */
  readonly clock: Clock;
  /** Called when the channel has ended, which ends all its virtual connections. */
  readonly lost: () => void;
}

/** Multiplexes virtual connections over one AMQP channel. */
export class QueueMultiplexer {
  readonly #options: QueueMultiplexerOptions;
  /** The open virtual connections, by {@link keyOf}. */
  readonly #connections = new Map<string, VirtualConnection>();
  #channel!: Channel;
  #dialCount = 0;
  #probeTimer: Timer | undefined;
  #drainWaiter: PromiseWithResolvers<void> | undefined;

  private constructor(options: QueueMultiplexerOptions) {
    this.#options = options;
  }

  /** Creates the queue, and starts to receive. */
  static async open(rabbit: RabbitMq, options: QueueMultiplexerOptions): Promise<QueueMultiplexer> {
    const multiplexer = new QueueMultiplexer(options);
    const endAll = (error: Error): void => {
      for (const connection of multiplexer.#connections.values()) {
        multiplexer.#endConnection(connection, error);
      }
      multiplexer.#resumeSending();
    };
    multiplexer.#channel =
      (await consumeExclusive(rabbit, options.queue, (message) => multiplexer.#receiveMessage(message)))
        .on("return", (message: Message) => multiplexer.#onReturned(message))
        .on("drain", () => multiplexer.#resumeSending())
        .on("error", (error: Error) => endAll(rabbit.error("carry calls", error)))
        .on("close", () => (endAll(new Error("the connection to RabbitMQ was lost")), options.lost()));
    return multiplexer;
  }

  /** Connects to the node that listens on a queue. */
  async dial(address: string, signal: AbortSignal | undefined): Promise<TransportSocket> {
    const connection = this.#add(address, `>${++this.#dialCount}`);
    const timer = this.#options.clock.after(
      ACCEPT_TIMEOUT,
      () => this.#endConnection(connection, new Error("the process does not respond")),
    );
    try {
      this.#send(connection, "open");
      await untilAborted(connection.accepted.promise, signal);
      if (connection.ended instanceof Object) throw connection.ended;
      return this.#socketOf(connection);
    } catch (error) {
      this.#endConnection(connection);
      throw error;
    } finally {
      timer.cancel();
    }
  }

  /** Accepts a connection request from the caller whose queue is `peer`. */
  accept(peer: string, id: string): TransportSocket {
    const connection = this.#add(peer, reverseCorrelationId(id));
    this.#send(connection, "accept");
    return this.#socketOf(connection);
  }

  #add(peer: string, id: string): VirtualConnection {
    const connection = new VirtualConnection(peer, id);
    this.#connections.set(keyOf(peer, id), connection);
    this.#scheduleProbes();
    return connection;
  }

  #scheduleProbes(): void {
    this.#probeTimer ??= this.#options.clock.after(PROBE_INTERVAL, () => {
      this.#probeTimer = undefined;
      for (const connection of this.#connections.values()) {
        if (!connection.heard) this.#send(connection, "probe");
        connection.heard = false;
      }
      if (this.#connections.size > 0) this.#scheduleProbes();
    }, { background: true });
  }

  #socketOf(connection: VirtualConnection): TransportSocket {
    return {
      messages: connection.messages(),
      send: (message) => {
        if (connection.ended instanceof Object) throw connection.ended;
        if (connection.ended || this.#send(connection, "data", message)) return;
        return (this.#drainWaiter ??= Promise.withResolvers()).promise;
      },
      close: () => {
        if (connection.ended === undefined) this.#send(connection, "close");
        this.#endConnection(connection);
      },
    };
  }

  /**
   * Sends a message on a virtual connection. Returns `false` if the channel's buffer is full, so that the caller must
   * wait before it sends more.
   */
  #send(connection: VirtualConnection, type: string, body: Uint8Array = EMPTY): boolean {
    const properties = {
      type,
      correlationId: connection.id,
      replyTo: this.#options.queue,
      mandatory: type !== "close",
    };
    try {
      return this.#channel.sendToQueue(connection.peer, bufferOf(body), properties);
    } catch (cause) {
      this.#endConnection(connection, new Error("the connection to RabbitMQ was lost", { cause }));
      return true;
    }
  }

  #receiveMessage({ content, properties: { type, replyTo, correlationId } }: Message): void {
    if (!replyTo || !correlationId) return;
    const id = reverseCorrelationId(correlationId);
    const connection = this.#connections.get(keyOf(replyTo, id));
    if (connection === undefined) {
      // The peer is using a connection that this side has already closed, so notify the peer.
      if (type !== "close") this.#send(new VirtualConnection(replyTo, id), "close");
      return;
    }
    connection.heard = true;
    if (type === "data") connection.receive(new Uint8Array(content));
    else if (type === "close") this.#endConnection(connection);
    else if (type === "accept") {
      connection.peer = replyTo;
      connection.accepted.resolve();
    }
  }

  #onReturned({ fields: { routingKey }, properties: { correlationId } }: Message): void {
    const connection = this.#connections.get(keyOf(routingKey, correlationId));
    if (connection !== undefined) {
      this.#endConnection(connection, new Error("the process does not listen any more"));
    }
  }

  #endConnection(connection: VirtualConnection, error?: Error): void {
    this.#connections.delete(keyOf(connection.peer, connection.id));
    connection.end(error);
    if (this.#connections.size > 0) return;
    this.#probeTimer?.cancel();
    this.#probeTimer = undefined;
  }

  #resumeSending(): void {
    this.#drainWaiter?.resolve();
    this.#drainWaiter = undefined;
  }
}

/**
 * Returns the key of a virtual connection. An accepted connection's key includes the peer's queue, because connection
 * numbers are unique only for each caller.
 */
function keyOf(peer: string, id: string): string {
  return id.startsWith(">") ? id : id + " " + peer;
}

/** Returns the correlation id for the opposite direction of a connection. */
function reverseCorrelationId(id: string): string {
  return (id.startsWith(">") ? "<" : ">") + id.slice(1);
}
