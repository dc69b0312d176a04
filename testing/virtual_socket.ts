/**
 * WebSockets in memory.
 *
 * @module
 */

import type { ByteSocket, MessageSocket, MessageSocketEvents } from "../runtime/system/host.ts";
import type { Channel } from "./network_faults.ts";
import type { Turns } from "./turns.ts";
import type { Route } from "./virtual_ports.ts";

/** Two connected sockets. */
export class Link {
  /** The client's end. */
  readonly dialler: VirtualSocket;
  /** The server's end. */
  readonly listener: VirtualSocket;
  /** The server's address. */
  address = "";
  /** Called when the server's end is closed. */
  over: () => void = () => {};
  readonly #simulated: boolean;

  /** @param via How messages are delivered. */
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
    const forgetClient = via.client.onCrash(() => via.out.reset(() => listener.end(1006, "")));
    const forgetServer = via.server.onCrash(() => via.back.reset(() => dialler.end(1006, "")));
    dialler.join(listener, { replies: via.back, over: forgetClient });
    listener.join(dialler, {
      replies: via.out,
      over: () => {
        forgetServer();
        this.over();
      },
    });
  }

  /** Closes both ends with the code 1006. A simulated client learns it through the network. */
  cut(): void {
    if (this.#simulated) return this.listener.terminate();
    this.dialler.end(1006, "");
    this.listener.end(1006, "");
  }
}

/** Returns one end of a link as a TCP connection. */
export function byteSocket(socket: MessageSocket): ByteSocket {
  // A message socket calls its listener from within `listen` and `terminate`, which a byte socket must not.
  const later = (work: () => void) => void Promise.resolve().then(work);
  return {
    get buffered() {
      return socket.buffered;
    },
    listen: (events) =>
      socket.listen({
        message: (bytes) => later(() => events.data(bytes)),
        drain: () => events.drain(),
        close: () => later(() => events.close("the peer has closed the connection")),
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
  readonly #turns: Pick<Channel, "post">;
  /** Carries acknowledgements from the peer. */
  #replies: Turns = { post: (work) => work() };
  #peer!: VirtualSocket;
  #over!: () => void;
  #events: MessageSocketEvents | undefined;
  #early: Uint8Array[] = [];
  #closed: { readonly code: number; readonly reason: string } | undefined;
  /** Whether this end asked to close. It sends nothing more, but still receives messages that are on their way. */
  #closing = false;
  #buffered = 0;

  constructor(turns: Pick<Channel, "post">, protocol: string) {
    this.#turns = turns;
    this.protocol = protocol;
  }

  get buffered(): number {
    return this.#buffered;
  }

  join(
    peer: VirtualSocket,
    { over, replies }: { readonly over: () => void; readonly replies?: Turns },
  ): void {
    this.#replies = replies ?? this.#replies;
    this.#peer = peer;
    this.#over = over;
  }

  listen(events: MessageSocketEvents): void {
    this.#events = events;
    const early = this.#early;
    this.#early = [];
    for (const data of early) events.message(data);
    if (this.#closed !== undefined) events.close(this.#closed.code, this.#closed.reason);
  }

  send(data: Uint8Array): void {
    if (this.#closing || this.#closed !== undefined) return;
    const copy = data.slice();
    this.#buffered += copy.length;
    this.#turns.post(() => {
      this.#peer.#take(copy);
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
    this.#turns.post(() => {
      this.#peer.end(code, reason);
      this.#replies.post(() => this.end(code, reason));
    });
  }

  terminate(): void {
    if (this.#closed !== undefined) return;
    this.#closing = true;
    this.end(1006, "");
    this.#turns.post(() => this.#peer.end(1006, ""));
  }

  #take(data: Uint8Array): void {
    if (this.#closed !== undefined) return;
    if (data.length > this.maxMessage) {
      return this.close(1009, `a message was larger than ${this.maxMessage} bytes`);
    }
    if (this.#events === undefined) this.#early.push(data);
    else this.#events.message(data);
  }

  end(code: number, reason: string): void {
    if (this.#closed !== undefined) return;
    this.#closed = { code, reason };
    this.#buffered = 0;
    this.#events?.close(code, reason);
    this.#over();
  }
}
