/**
 * WebSockets in memory.
 *
 * @module
 */

import type { ByteSocket, MessageSocket, MessageSocketEvents } from "../runtime/system/host.ts";
import type { Channel } from "./network_faults.ts";
import type { Turns } from "./turns.ts";
import type { Route } from "./virtual_ports.ts";

/** An in-memory connection: a pair of connected sockets. */
export class Link {
  /** The client's end of the connection. */
  readonly dialler: VirtualSocket;
  /** The server's end of the connection. */
  readonly listener: VirtualSocket;
  /** The server's address. */
  address = "";
  /** Called when the server's end is closed. */
  over: () => void = () => {};
  readonly #simulated: boolean;

  /** @param via How messages are delivered: in ticks of a virtual event loop, or over a simulated network route. */
  constructor(via: Turns | Route, protocol: string) {
    const simulated = "out" in via;
    this.#simulated = simulated;
    const dialler = this.dialler = new VirtualSocket(simulated ? via.out : via, protocol);
    const listener = this.listener = new VirtualSocket(simulated ? via.back : via, protocol);
    if (!simulated) {
      dialler.join(listener, { over: () => this.over() });
      listener.join(dialler, { over: () => this.over() });
      return;
    }
    const removeClientCrashHandler = via.client.onCrash(() => via.out.reset(() => listener.end(1006, "")));
    const removeServerCrashHandler = via.server.onCrash(() => via.back.reset(() => dialler.end(1006, "")));
    dialler.join(listener, { replies: via.back, over: removeClientCrashHandler });
    listener.join(dialler, {
      replies: via.out,
      over: () => {
        removeServerCrashHandler();
        this.over();
      },
    });
  }

  /**
   * Breaks the connection: closes both ends with the WebSocket code 1006. A simulated client learns of this through the
   * network.
   */
  cut(): void {
    if (this.#simulated) return this.listener.terminate();
    this.dialler.end(1006, "");
    this.listener.end(1006, "");
  }
}

/** Wraps one end of an in-memory connection as a TCP socket. */
export function byteSocket(socket: MessageSocket): ByteSocket {
  // Defer the callbacks by a microtask. A message socket calls its listener synchronously from `listen` and
  // `terminate`, which a byte socket must not do.
  const defer = (work: () => void) => void Promise.resolve().then(work);
  return {
    get buffered() {
      return socket.buffered;
    },
    listen: (events) =>
      socket.listen({
        message: (bytes) => defer(() => events.data(bytes)),
        drain: () => events.drain(),
        close: () => defer(() => events.close("the peer has closed the connection")),
      }),
    send: (bytes) => socket.send(bytes),
    close: () => socket.close(),
    terminate: () => socket.terminate(),
  };
}

class VirtualSocket implements MessageSocket {
  readonly protocol: string;
  readonly copies = true;
  maxMessage = Number.POSITIVE_INFINITY;
  readonly #outgoing: Pick<Channel, "post">;
  /** The channel that carries acknowledgements from the peer. */
  #replies: Turns = { post: (work) => work() };
  #peer!: VirtualSocket;
  #onClosed!: () => void;
  #events: MessageSocketEvents | undefined;
  #earlyMessages: Uint8Array[] = [];
  #closed: { readonly code: number; readonly reason: string } | undefined;
  /** Whether this end has started to close. It sends nothing more, but still receives the messages that are in transit. */
  #closing = false;
  #buffered = 0;

  constructor(outgoing: Pick<Channel, "post">, protocol: string) {
    this.#outgoing = outgoing;
    this.protocol = protocol;
  }

  get buffered(): number {
    return this.#buffered;
  }

  join(
    peer: VirtualSocket,
    { over: onClosed, replies }: { readonly over: () => void; readonly replies?: Turns },
  ): void {
    this.#replies = replies ?? this.#replies;
    this.#peer = peer;
    this.#onClosed = onClosed;
  }

  listen(events: MessageSocketEvents): void {
    this.#events = events;
    const earlyMessages = this.#earlyMessages;
    this.#earlyMessages = [];
    for (const data of earlyMessages) events.message(data);
    if (this.#closed !== undefined) events.close(this.#closed.code, this.#closed.reason);
  }

  send(data: Uint8Array): void {
    if (this.#closing || this.#closed !== undefined) return;
    const copy = data.slice();
    this.#buffered += copy.length;
    this.#outgoing.post(() => {
      this.#peer.#receive(copy);
      this.#replies.post(() => {
        if (this.#closed !== undefined) return;
        this.#buffered -= copy.length;
        if (this.#buffered === 0) this.#events?.drain();
      });
    }, copy);
  }

  close(code = 1000, reason = ""): void {
    if (this.#closing || this.#closed !== undefined) return;
    this.#closing = true;
    this.#outgoing.post(() => {
      this.#peer.end(code, reason);
      this.#replies.post(() => this.end(code, reason));
    });
  }

  terminate(): void {
    if (this.#closed !== undefined) return;
    this.#closing = true;
    this.end(1006, "");
    this.#outgoing.post(() => this.#peer.end(1006, ""));
  }

  #receive(data: Uint8Array): void {
    if (this.#closed !== undefined) return;
    if (data.length > this.maxMessage) {
      return this.close(1009, `a message was larger than ${this.maxMessage} bytes`);
    }
    if (this.#events === undefined) this.#earlyMessages.push(data);
    else this.#events.message(data);
  }

  end(code: number, reason: string): void {
    if (this.#closed !== undefined) return;
    this.#closed = { code, reason };
    this.#buffered = 0;
    this.#events?.close(code, reason);
    this.#onClosed();
  }
}
