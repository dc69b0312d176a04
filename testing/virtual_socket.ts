/**
 * WebSockets in memory.
 *
 * @module
 */

import type { ByteSocket, MessageSocket, MessageSocketEvents } from "../runtime/base/http/host.ts";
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
  readonly #isSimulated: boolean;

  /** @param via How messages are delivered: in ticks of a virtual event loop, or over a simulated network route. */
  constructor(via: Turns | Route, protocol: string) {
    const isSimulated = "out" in via;
    this.#isSimulated = isSimulated;
    const diallerSocket = this.dialler = new VirtualSocket(isSimulated ? via.out : via, protocol);
    const listenerSocket = this.listener = new VirtualSocket(isSimulated ? via.back : via, protocol);
    if (!isSimulated) {
      diallerSocket.join(listenerSocket, { over: () => this.over() });
      listenerSocket.join(diallerSocket, { over: () => this.over() });
      return;
    }
    const removeClientCrashHandler = via.client.onCrash(() =>
      via.out.reset(() => listenerSocket.end(1006, ""))
    );
    const removeServerCrashHandler = via.server.onCrash(() =>
      via.back.reset(() => diallerSocket.end(1006, ""))
    );
    diallerSocket.join(listenerSocket, { replies: via.back, over: removeClientCrashHandler });
    listenerSocket.join(diallerSocket, {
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
    if (this.#isSimulated) return this.listener.terminate();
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
  readonly #outgoingChannel: Pick<Channel, "post">;
  /** The channel that carries acknowledgements from the peer. */
  #acknowledgementChannel: Turns = { post: (work) => work() };
  #peer!: VirtualSocket;
  #onClosed!: () => void;
  #events: MessageSocketEvents | undefined;
  #earlyMessages: Uint8Array[] = [];
  #closeStatus: { readonly code: number; readonly reason: string } | undefined;
  /** Whether this end has started to close. It sends nothing more, but still receives the messages that are in transit. */
  #isClosing = false;
  #bufferedBytes = 0;

  constructor(outgoing: Pick<Channel, "post">, protocol: string) {
    this.#outgoingChannel = outgoing;
    this.protocol = protocol;
  }

  get buffered(): number {
    return this.#bufferedBytes;
  }

  join(
    peer: VirtualSocket,
    { over: onClosed, replies }: { readonly over: () => void; readonly replies?: Turns },
  ): void {
    this.#acknowledgementChannel = replies ?? this.#acknowledgementChannel;
    this.#peer = peer;
    this.#onClosed = onClosed;
  }

  listen(events: MessageSocketEvents): void {
    this.#events = events;
    const earlyMessages = this.#earlyMessages;
    this.#earlyMessages = [];
    for (const data of earlyMessages) events.message(data);
    if (this.#closeStatus !== undefined) events.close(this.#closeStatus.code, this.#closeStatus.reason);
  }

  send(data: Uint8Array): void {
    if (this.#isClosing || this.#closeStatus !== undefined) return;
    const copy = data.slice();
    this.#bufferedBytes += copy.length;
    this.#outgoingChannel.post(() => {
      this.#peer.#receiveMessage(copy);
      this.#acknowledgementChannel.post(() => {
        if (this.#closeStatus !== undefined) return;
        this.#bufferedBytes -= copy.length;
        if (this.#bufferedBytes === 0) this.#events?.drain();
      });
    }, copy);
  }

  close(code = 1000, reason = ""): void {
    if (this.#isClosing || this.#closeStatus !== undefined) return;
    this.#isClosing = true;
    this.#outgoingChannel.post(() => {
      this.#peer.end(code, reason);
      this.#acknowledgementChannel.post(() => this.end(code, reason));
    });
  }

  terminate(): void {
    if (this.#closeStatus !== undefined) return;
    this.#isClosing = true;
    this.end(1006, "");
    this.#outgoingChannel.post(() => this.#peer.end(1006, ""));
  }

  #receiveMessage(data: Uint8Array): void {
    if (this.#closeStatus !== undefined) return;
    if (data.length > this.maxMessage) {
      return this.close(1009, `a message was larger than ${this.maxMessage} bytes`);
    }
    if (this.#events === undefined) this.#earlyMessages.push(data);
    else this.#events.message(data);
  }

  end(code: number, reason: string): void {
    if (this.#closeStatus !== undefined) return;
    this.#closeStatus = { code, reason };
    this.#bufferedBytes = 0;
    this.#events?.close(code, reason);
    this.#onClosed();
  }
}
