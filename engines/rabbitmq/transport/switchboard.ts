/**
 * All connections of a process, over one queue.
 *
 * A message's `type` is `open`, `accept`, `data`, `probe` or `close`, and its `reply_to` the sender's queue. Its `correlation_id`
 * is the number of the connection at the caller, after `>` if the caller sends it, and `<` otherwise. Nothing is
 * persistent or acknowledged: muon.v1 needs each frame once and in order, so a connection ends when one may be lost.
 *
 * @module
 */

import type { Channel, Message } from "amqplib";
import { bufferOf } from "../../../runtime/engine_support/node_streams.ts";
import type { Clock, Timer } from "../../../runtime/system/clock.ts";
import type { TransportSocket } from "../../../runtime/transport/sockets/socket_transport.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import { EMPTY } from "../../../runtime/util/bytes.ts";
import { closeChannel, type RabbitMq } from "../client/rabbitmq.ts";

/** How long a node may take to accept a connection, in ms. */
const ACCEPT = 5_000;
/** Interval of probes on silent connections, in ms. The server tells only a sender that the other side is gone. */
const PROBE = 1_000;

/** Creates a queue that ends with its channel, and consumes it. */
export async function consumeExclusive(
  rabbit: RabbitMq,
  queue: string,
  receive: (message: Message) => void,
): Promise<Channel> {
  const channel = await rabbit.channel();
  try {
    const classic = { "x-queue-type": "classic" };
    await channel.assertQueue(queue, {
      durable: false,
      exclusive: true,
      autoDelete: true,
      arguments: classic,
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

/** One side of a connection. */
class Line {
  /** The other side's queue. For the caller, it is the node's address until the node accepts. */
  peer: string;
  /** The correlation id of what this side sends. */
  readonly id: string;
  readonly accepted = Promise.withResolvers<void>();
  /** `true` after an orderly end. */
  ended: Error | true | undefined;
  /** Whether the other side has sent something since the last round of probes. */
  heard = true;
  #arrived: Uint8Array[] = [];
  #wake: (() => void) | undefined;

  constructor(peer: string, id: string) {
    this.peer = peer;
    this.id = id;
  }

  receive(bytes: Uint8Array): void {
    this.#arrived.push(bytes);
    this.#wake?.();
  }

  end(error?: Error): void {
    this.ended ??= error ?? true;
    this.accepted.resolve();
    this.#wake?.();
  }

  async *messages(): AsyncGenerator<Uint8Array, void> {
    for (;;) {
      if (this.#arrived.length > 0) yield* this.#arrived.splice(0);
      else if (this.ended === true) return;
      else if (this.ended !== undefined) throw this.ended;
      else await new Promise<void>((resolve) => this.#wake = resolve);
    }
  }
}

/** Options of {@link Switchboard.open}. */
export interface SwitchboardOptions {
  /** Name of its queue. */
  readonly queue: string;
  /** Clock. */
  readonly clock: Clock;
  /** Called when its channel has ended, and all connections with it. */
  readonly lost: () => void;
}

/** The connections over one channel. */
export class Switchboard {
  readonly #options: SwitchboardOptions;
  /** By {@link keyOf}. */
  readonly #lines = new Map<string, Line>();
  #channel!: Channel;
  #dialed = 0;
  #probing: Timer | undefined;
  #drained: PromiseWithResolvers<void> | undefined;

  private constructor(options: SwitchboardOptions) {
    this.#options = options;
  }

  /** Creates the queue, and starts to receive. */
  static async open(rabbit: RabbitMq, options: SwitchboardOptions): Promise<Switchboard> {
    const board = new Switchboard(options);
    const end = (error: Error): void => {
      for (const line of board.#lines.values()) board.#end(line, error);
      board.#resume();
    };
    board.#channel = (await consumeExclusive(rabbit, options.queue, (message) => board.#receive(message)))
      .on("return", (message: Message) => board.#returned(message))
      .on("drain", () => board.#resume())
      .on("error", (error: Error) => end(rabbit.error("carry calls", error)))
      .on("close", () => (end(new Error("the connection to RabbitMQ was lost")), options.lost()));
    return board;
  }

  /** Connects to the node that listens on a queue. */
  async dial(address: string, signal: AbortSignal | undefined): Promise<TransportSocket> {
    const line = this.#add(address, `>${++this.#dialed}`);
    const timer = this.#options.clock.after(
      ACCEPT,
      () => this.#end(line, new Error("the process does not respond")),
    );
    try {
      this.#send(line, "open");
      await untilAborted(line.accepted.promise, signal);
      if (line.ended instanceof Object) throw line.ended;
      return this.#socket(line);
    } catch (error) {
      this.#end(line);
      throw error;
    } finally {
      timer.cancel();
    }
  }

  /** Accepts the request of the caller that has the queue `peer`. */
  accept(peer: string, id: string): TransportSocket {
    const line = this.#add(peer, reverse(id));
    this.#send(line, "accept");
    return this.#socket(line);
  }

  #add(peer: string, id: string): Line {
    const line = new Line(peer, id);
    this.#lines.set(keyOf(peer, id), line);
    this.#probeLater();
    return line;
  }

  #probeLater(): void {
    this.#probing ??= this.#options.clock.after(PROBE, () => {
      this.#probing = undefined;
      for (const line of this.#lines.values()) {
        if (!line.heard) this.#send(line, "probe");
        line.heard = false;
      }
      if (this.#lines.size > 0) this.#probeLater();
    }, { background: true });
  }

  #socket(line: Line): TransportSocket {
    return {
      messages: line.messages(),
      send: (message) => {
        if (line.ended instanceof Object) throw line.ended;
        if (line.ended || this.#send(line, "data", message)) return;
        return (this.#drained ??= Promise.withResolvers()).promise;
      },
      close: () => {
        if (line.ended === undefined) this.#send(line, "close");
        this.#end(line);
      },
    };
  }

  /** Returns whether more may be sent at once. */
  #send(line: Line, type: string, body: Uint8Array = EMPTY): boolean {
    const properties = {
      type,
      correlationId: line.id,
      replyTo: this.#options.queue,
      mandatory: type !== "close",
    };
    try {
      return this.#channel.sendToQueue(line.peer, bufferOf(body), properties);
    } catch (cause) {
      this.#end(line, new Error("the connection to RabbitMQ was lost", { cause }));
      return true;
    }
  }

  #receive({ content, properties: { type, replyTo, correlationId } }: Message): void {
    if (!replyTo || !correlationId) return;
    const id = reverse(correlationId);
    const line = this.#lines.get(keyOf(replyTo, id));
    if (line === undefined) {
      // The other side has a connection that this one has given up.
      if (type !== "close") this.#send(new Line(replyTo, id), "close");
      return;
    }
    line.heard = true;
    if (type === "data") line.receive(new Uint8Array(content));
    else if (type === "close") this.#end(line);
    else if (type === "accept") {
      line.peer = replyTo;
      line.accepted.resolve();
    }
  }

  #returned({ fields: { routingKey }, properties: { correlationId } }: Message): void {
    const line = this.#lines.get(keyOf(routingKey, correlationId));
    if (line !== undefined) this.#end(line, new Error("the process does not listen any more"));
  }

  #end(line: Line, error?: Error): void {
    this.#lines.delete(keyOf(line.peer, line.id));
    line.end(error);
    if (this.#lines.size > 0) return;
    this.#probing?.cancel();
    this.#probing = undefined;
  }

  #resume(): void {
    this.#drained?.resolve();
    this.#drained = undefined;
  }
}

/** The numbers of callers are unique only together with their queue. */
function keyOf(peer: string, id: string): string {
  return id.startsWith(">") ? id : id + " " + peer;
}

/** Returns the correlation id of the other direction. */
function reverse(id: string): string {
  return (id.startsWith(">") ? "<" : ">") + id.slice(1);
}
