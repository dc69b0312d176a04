/**
 * `Bun.serve` has a single handler for all its WebSockets. The handler in this file serves both the sockets of a site's
 * methods and the sockets that the application opens itself.
 *
 * @module
 */

import type { SocketAcceptance } from "../../runtime/base/http/native_server.ts";
import type { BunServerSocket, BunSocketHandler } from "./api.ts";
import { BunSocket } from "./host.ts";

type Socket = BunServerSocket<unknown>;

/** Bun's default for `maxPayloadLength`, in bytes. */
const BUN_DEFAULT_MAX_PAYLOAD = 16_777_216;

/** The `data` of a WebSocket that belongs to a service method and not to the application, until the socket opens. */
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
  readonly #appSockets = new Set<Socket>();

  /**
   * @param app The application's handler.
   * @param maxMessage The largest message for a method, in bytes.
   */
  constructor(app: Partial<BunSocketHandler<unknown>>, maxMessage: number) {
    const appSockets = this.#appSockets;
    const { maxPayloadLength = app.message === undefined ? 0 : BUN_DEFAULT_MAX_PAYLOAD } = app;
    this.handler = {
      // Turn off `backpressureLimit` unless the application handles sockets itself: Bun drops messages beyond that
      // limit, whereas a method waits for its slow client.
      ...app.message === undefined && { backpressureLimit: 0 },
      ...app,
      maxPayloadLength: Math.max(maxPayloadLength, maxMessage),
      open(socket) {
        const { data } = socket;
        if (data instanceof MethodSocket) {
          const bunSocket = socket.data = new BunSocket(socket, data);
          if (app.idleTimeout !== undefined) bunSocket.received = undefined;
          return data.open(bunSocket);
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
