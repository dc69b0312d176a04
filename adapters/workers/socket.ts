/**
 * Opens WebSockets, and accepts them on workerd and Deno. Bun needs a handler of its own for that, which `edge` does not return.
 *
 * @module
 */

import type { MessageSocket } from "../../runtime/system/host.ts";
import { DENO_IDLE_TIMEOUT } from "../../runtime/system/pings.ts";
import type { DialWebSocketOptions } from "../../runtime/system/platform.ts";
import { WebMessageSocket } from "../web/web_socket.ts";
import { webClock } from "./clock.ts";

/** How to accept a WebSocket, and who gets it. */
interface Acceptance {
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

/** Returns the function that accepts the WebSocket of a request; `undefined`: this runtime has none. */
export function upgradeOf(request: Request): ((how: Acceptance) => Response) | undefined {
  if (WebSocketPair !== undefined) {
    return (how) => {
      const { 0: client, 1: server } = new WebSocketPair();
      server.accept();
      how.open(wrap(server, how));
      const headers = how.subprotocol === "" ? {} : { "sec-websocket-protocol": how.subprotocol };
      return new Response(null, { status: 101, webSocket: client, headers } as ResponseInit);
    };
  }
  return deno && ((how) => {
    const { socket, response } = deno.upgradeWebSocket(request, {
      idleTimeout: how.text ? DENO_IDLE_TIMEOUT : 0,
    });
    if (how.subprotocol !== "") response.headers.set("sec-websocket-protocol", how.subprotocol);
    const wrapped = wrap(socket, how);
    socket.addEventListener("open", () => how.open(wrapped));
    return response;
  });
}

/** Opens a WebSocket. The web's class takes neither headers nor certificates. */
export function dialWebSocket(
  url: string,
  { protocol, maxMessage = 4_194_304, signal }: DialWebSocketOptions,
): Promise<MessageSocket> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const socket = protocol === "" ? new WebSocket(url) : new WebSocket(url, protocol);
    const wrapped = wrap(socket, { subprotocol: protocol, maxMessage });
    const fail = (): void => reject(new Error(`the WebSocket to ${new URL(url).host} was not opened`));
    const abort = (): void => (wrapped.terminate(), reject(signal!.reason));
    signal?.addEventListener("abort", abort);
    socket.addEventListener("open", () => (signal?.removeEventListener("abort", abort), resolve(wrapped)));
    socket.addEventListener("error", fail);
    socket.addEventListener("close", fail);
  });
}

function wrap(
  socket: WebSocket,
  { subprotocol: protocol, maxMessage, text }: Omit<Acceptance, "open">,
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
