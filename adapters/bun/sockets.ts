/**
 * `Bun.serve` has a single handler for all its WebSockets. The handler in this file serves both muon's sockets and the
 * sockets that the application of a site opens itself.
 *
 * @module
 */

import type { MessageSocket } from "../../runtime/base/http/host.ts";
import { looseText, utf8 } from "../../runtime/base/util/bytes.ts";
import { EventSocket } from "../web/event_socket.ts";
import type { SocketUpgrade } from "../web/runtime_host.ts";
import type { BunServerSocket, BunSocketHandler } from "./api.ts";

type Socket = BunServerSocket<unknown>;

/** Bun's default for `maxPayloadLength`, in bytes. */
const BUN_DEFAULT_MAX_PAYLOAD = 16_777_216;

/** The settings of a server without a site. muon sends its own pings, and its credits keep the buffers small. */
const WITHOUT_SITE = {
  idleTimeout: 0,
  sendPings: false,
  closeOnBackpressureLimit: false,
  perMessageDeflate: false,
};

/** The `data` of a WebSocket that belongs to muon and not to the application, until the socket opens. */
export class OpeningSocket {
  readonly upgrade: SocketUpgrade;

  constructor(upgrade: SocketUpgrade) {
    this.upgrade = upgrade;
  }
}

function countFrame({ data }: Socket): void {
  if (data instanceof BunSocket) data.countFrame();
}

/** The WebSockets of one server. */
export class BunSockets {
  /** The option `websocket` of `Bun.serve`. */
  readonly handler: BunSocketHandler<unknown>;
  readonly #appSockets = new Set<Socket>();

  /**
   * @param siteHandler The handler of the site's application, which may be empty; `undefined` without a site.
   * @param maxMessage The largest message for muon's sockets, in bytes.
   */
  constructor(siteHandler: Partial<BunSocketHandler<unknown>> | undefined, maxMessage: number) {
    const app = siteHandler ?? {};
    const appSockets = this.#appSockets;
    const { maxPayloadLength = app.message === undefined ? 0 : BUN_DEFAULT_MAX_PAYLOAD } = app;
    this.handler = {
      // Turn off `backpressureLimit` unless the application handles sockets itself: Bun drops messages beyond that
      // limit, whereas muon waits for its slow client.
      ...app.message === undefined && { backpressureLimit: 0 },
      ...siteHandler ?? WITHOUT_SITE,
      maxPayloadLength: Math.max(maxPayloadLength, maxMessage),
      open(socket) {
        const { data } = socket;
        if (data instanceof OpeningSocket) {
          const bunSocket = socket.data = new BunSocket(socket, data.upgrade);
          if (app.idleTimeout !== undefined) bunSocket.received = undefined;
          return data.upgrade.open(bunSocket);
        }
        if (app.message === undefined) {
          return socket.close(1011, "the site needs the option websocket of defineWeb");
        }
        appSockets.add(socket);
        return app.open?.(socket);
      },
      message(socket, message) {
        const { data } = socket;
        const limit = data instanceof BunSocket ? maxMessage : maxPayloadLength;
        if (Buffer.byteLength(message) > limit) {
          return socket.close(1009, `a message was larger than ${limit} bytes`);
        }
        return data instanceof BunSocket ? data.receive(message) : app.message?.(socket, message);
      },
      drain: (socket) => socket.data instanceof BunSocket ? socket.data.drained() : app.drain?.(socket),
      close(socket, code, reason) {
        appSockets.delete(socket);
        return socket.data instanceof BunSocket
          ? socket.data.end(code, reason)
          : app.close?.(socket, code, reason);
      },
      ping: (socket, data) => appSockets.has(socket) ? app.ping?.(socket, data) : countFrame(socket),
      pong: (socket, data) => appSockets.has(socket) ? app.pong?.(socket, data) : countFrame(socket),
    };
  }

  /** Closes the application's own WebSockets with code 1001 (going away), as `Deno.serve` does. */
  closeAppSockets(): void {
    for (const socket of this.#appSockets) socket.close(1001);
  }
}

/** A WebSocket that `Bun.serve` accepted. */
class BunSocket extends EventSocket implements MessageSocket {
  readonly protocol: string;
  readonly copies = true;
  readonly closesEarly = true;
  /** Number of messages, pings and pongs of the client. `undefined`: the application's `idleTimeout` applies instead. */
  received: number | undefined = 0;
  readonly #socket: Socket;
  #open = true;
  /** Whether this end refused a message and is closing. Later messages are ignored. */
  #refused = false;
  /** Whether the sender waits for a drain event. */
  #waits = false;

  readonly #text: boolean;

  constructor(socket: Socket, { headers, text }: SocketUpgrade) {
    super();
    this.#socket = socket;
    this.protocol = headers.get("sec-websocket-protocol") ?? "";
    this.#text = text;
    socket.binaryType = "uint8array";
  }

  get buffered(): number {
    return this.#open ? this.#socket.getBufferedAmount() : 0;
  }

  send(data: Uint8Array): void {
    if (!this.#open) return;
    const sent = this.#text ? this.#socket.send(looseText(data)) : this.#socket.send(data);
    if (sent < 0) this.#waits = true;
    // There is no limit, so 0 means that the socket is broken but has not reported it yet. Close it: after a lost
    // message, no later one may arrive.
    else if (sent === 0) this.terminate();
  }

  ping(): void {
    if (this.#open) this.#socket.ping();
  }

  close(code = 1000, reason = ""): void {
    if (!this.#open) return;
    this.#open = false;
    this.#socket.close(code, reason);
  }

  terminate(): void {
    if (this.closed) return;
    this.#open = false;
    this.#socket.terminate();
  }

  countFrame(): void {
    if (this.received !== undefined) this.received++;
  }

  receive(message: string | Uint8Array): void {
    this.countFrame();
    if (this.#refused) return;
    if (typeof message === "string" && this.#text) this.tellMessage(utf8(message));
    else if (typeof message === "string") {
      this.#refused = true;
      this.close(1003, "text messages are not taken");
    } else this.tellMessage(message);
  }

  drained(): void {
    if (!this.#waits || this.#socket.getBufferedAmount() > 0) return;
    this.#waits = false;
    this.tellDrain();
  }

  end(code: number, reason: string): void {
    this.#open = false;
    this.tellClose(code, reason);
  }
}
