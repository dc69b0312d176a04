/**
 * Opens WebSockets, and accepts them on workerd and Deno. Bun cannot accept them here: it needs a separate `websocket`
 * handler, which `edge` does not return.
 *
 * @module
 */

import type { MessageSocket } from "../../runtime/base/http/host.ts";
import { DENO_IDLE_TIMEOUT } from "../../runtime/base/http/pings.ts";
import type { DialWebSocketOptions } from "../../runtime/base/system/platform.ts";
import { WebMessageSocket } from "../web/web_socket.ts";
import { webClock } from "./clock.ts";

/** The settings for accepting a WebSocket, and the callback that receives the open socket. */
interface WebSocketAcceptOptions {
  readonly subprotocol: string;
  readonly maxMessage: number;
  readonly text?: boolean;
  readonly open: (socket: MessageSocket) => void;
}

const { WebSocketPair, Deno: deno } = globalThis as {
  readonly WebSocketPair?: new () => Record<0 | 1, WebSocket & { accept(): void }>;
  readonly Deno?: {
    upgradeWebSocket(
      request: Request,
      options: object,
    ): { readonly socket: WebSocket; readonly response: Response };
  };
};

/** Whether this runtime accepts WebSockets. */
export const acceptsSockets: boolean = (WebSocketPair ?? deno) !== undefined;

/** Returns a function that upgrades the request to a WebSocket, or `undefined` if this runtime cannot accept WebSockets. */
export function upgradeOf(request: Request): ((options: WebSocketAcceptOptions) => Response) | undefined {
  if (WebSocketPair !== undefined) {
    return (options) => {
      const { 0: client, 1: server } = new WebSocketPair();
      server.accept();
      options.open(toMessageSocket(server, options));
      const headers = options.subprotocol === "" ? {} : { "sec-websocket-protocol": options.subprotocol };
      return new Response(null, { status: 101, webSocket: client, headers } as ResponseInit);
    };
  }
  return deno && ((options) => {
    const { socket, response } = deno.upgradeWebSocket(request, {
      idleTimeout: options.text ? DENO_IDLE_TIMEOUT : 0,
    });
    if (options.subprotocol !== "") response.headers.set("sec-websocket-protocol", options.subprotocol);
    const messageSocket = toMessageSocket(socket, options);
    socket.addEventListener("open", () => options.open(messageSocket));
    return response;
  });
}

/** Opens a WebSocket. The standard `WebSocket` class supports neither headers nor certificates. */
export function dialWebSocket(
  url: string,
  { protocol, maxMessage = 4_194_304, signal }: DialWebSocketOptions,
): Promise<MessageSocket> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const socket = protocol === "" ? new WebSocket(url) : new WebSocket(url, protocol);
    const messageSocket = toMessageSocket(socket, { subprotocol: protocol, maxMessage });
    const rejectAsNotOpened = (): void =>
      reject(new Error(`the WebSocket to ${new URL(url).host} was not opened`));
    const onAbort = (): void => (messageSocket.terminate(), reject(signal!.reason));
    signal?.addEventListener("abort", onAbort);
    socket.addEventListener(
      "open",
      () => (signal?.removeEventListener("abort", onAbort), resolve(messageSocket)),
    );
    socket.addEventListener("error", rejectAsNotOpened);
    socket.addEventListener("close", rejectAsNotOpened);
  });
}

function toMessageSocket(
  socket: WebSocket,
  { subprotocol: protocol, maxMessage, text }: Omit<WebSocketAcceptOptions, "open">,
): MessageSocket {
  return new WebMessageSocket(socket, {
    protocol,
    maxMessage,
    text,
    clock: webClock,
    endOfTurn: (callback) => void setTimeout(callback),
    terminate: () => void (socket.readyState <= WebSocket.OPEN && socket.close(1011, "terminated")),
  });
}
