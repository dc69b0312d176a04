/**
 * `Bun.serve` has one handler for all its WebSockets. This one serves those of a site's methods and those of its application.
 *
 * @module
 */

import type { SocketAcceptance } from "../../runtime/system/native_server.ts";
import type { BunServerSocket, BunSocketHandler } from "./api.ts";
import { BunSocket } from "./host.ts";

type Socket = BunServerSocket<unknown>;

/** Bun's default for `maxPayloadLength`, in bytes. */
const LARGEST = 16_777_216;

/** The data of a socket that belongs to a method. */
export class MethodSocket {
  readonly subprotocol: string;
  readonly text = true;
  readonly open: SocketAcceptance["open"];

  constructor(headers: Headers, open: SocketAcceptance["open"]) {
    this.subprotocol = headers.get("sec-websocket-protocol") ?? "";
    this.open = open;
  }
}

function countFrame({ data }: Socket): void {
  if (data instanceof BunSocket) data.countFrame();
}

/** The WebSockets of one server. */
export class SiteSockets {
  /** The option `websocket` of `Bun.serve`. */
  readonly handler: BunSocketHandler<unknown>;
  readonly #ofApp = new Set<Socket>();

  /**
   * @param app The application's handler.
   * @param maxMessage The largest message for a method, in bytes.
   */
  constructor(app: Partial<BunSocketHandler<unknown>>, maxMessage: number) {
    const ofApp = this.#ofApp;
    const { maxPayloadLength = app.message === undefined ? 0 : LARGEST } = app;
    this.handler = {
      // Bun drops messages beyond this limit. A method waits for its client instead.
      ...app.message === undefined && { backpressureLimit: 0 },
      ...app,
      maxPayloadLength: Math.max(maxPayloadLength, maxMessage),
      open(socket) {
        const { data } = socket;
        if (data instanceof MethodSocket) {
          const opened = socket.data = new BunSocket(socket, data);
          if (app.idleTimeout !== undefined) opened.received = undefined;
          return data.open(opened);
        }
        if (app.message === undefined) {
          return socket.close(1011, "the site needs the option websocket of defineWeb");
        }
        ofApp.add(socket);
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
        ofApp.delete(socket);
        return socket.data instanceof BunSocket
          ? socket.data.end(code, reason)
          : app.close?.(socket, code, reason);
      },
      ping: (socket, data) => ofApp.has(socket) ? app.ping?.(socket, data) : countFrame(socket),
      pong: (socket, data) => ofApp.has(socket) ? app.pong?.(socket, data) : countFrame(socket),
    };
  }

  /** Tells the clients of the application's sockets that the server goes away, as `Deno.serve` does. */
  closeThoseOfApp(): void {
    for (const socket of this.#ofApp) socket.close(1001);
  }
}
