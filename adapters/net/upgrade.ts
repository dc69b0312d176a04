/**
 * Responds to HTTP upgrade requests. After an upgrade request, `node:http` no longer handles the connection.
 *
 * @module
 */

import type { IncomingMessage, ServerOptions } from "node:http";
import type { Socket } from "node:net";
import process from "node:process";
import type { Duplex } from "node:stream";
// @ts-types="@types/ws"
import type { WebSocketServer } from "ws";
import type { MessageSocket, Peer, Protocol } from "../../runtime/base/http/host.ts";
import {
  draining,
  type ProtocolRouter,
  type Refusal,
  type SiteProtocol,
} from "../../runtime/base/http/protocol_router.ts";
import { loadOnce } from "../../runtime/base/util/async.ts";
import { broken, type Report } from "../web/report.ts";
import { NodeRequest } from "./bare_request.ts";
import { dropEqualRepeats, headOf } from "./http_bridge.ts";
import { importWs } from "./import_ws.ts";
import { WsSocket } from "./ws_socket.ts";

/** The idle time after which TCP keepalive checks that the client of a tunnel is still there, in ms. */
const TUNNEL_KEEP_ALIVE_DELAY = 60_000;

/** The settings for opening a WebSocket, and the callback that receives the open socket. */
interface Handshake {
  /** Bytes that have arrived after the request. */
  readonly head: Uint8Array;
  readonly subprotocol: string;
  /** Whether the WebSocket's messages are text instead of binary. */
  readonly text: boolean | undefined;
  /** Further headers of the response. @default {none} */
  readonly headers?: Headers;
  opened(socket: MessageSocket): void;
}

/** Options of {@link Upgrades}. */
export interface UpgradesOptions {
  /** The router that finds the mounted protocol for a request. */
  readonly mounts: ProtocolRouter;
  /** Reports errors that no client receives. */
  readonly report: Report;
  /** Largest WebSocket message that is accepted, in bytes. */
  readonly maxMessage: number;
  /** Whether the host refuses new requests. */
  readonly draining: () => boolean;
}

/** A connection on which an upgrade request has arrived. */
export interface UpgradedConnection {
  /** The connection's socket. */
  readonly socket: Socket;
  /** The client. */
  readonly peer: Peer;
  /** Whether a protocol has taken the connection over. */
  detached: boolean;
}

/** Passes upgrade requests to the mounted protocols, and opens their WebSockets. */
export class Upgrades {
  readonly #options: UpgradesOptions;
  readonly #loadWebSocketServer = loadOnce(() => createWebSocketServer(this.#options.maxMessage));

  constructor(options: UpgradesOptions) {
    this.#options = options;
  }

  /** @param head Bytes that have arrived after the request. */
  serve(message: IncomingMessage, connection: UpgradedConnection, head: Uint8Array): void {
    const { mounts, report } = this.#options;
    const { socket } = connection;
    dropEqualRepeats(message);
    const request = headOf(message);
    if (this.#options.draining()) return writeRefusal(draining(request), socket);
    const route = mounts.socket(request);
    if ("refusal" in route) {
      const protocol = mounts.http(request);
      if (protocol?.upgrade === undefined) return writeRefusal(route.refusal, socket);
      connection.detached = true;
      const acceptHandshake = (handshake: Handshake): void => this.#openSocket(message, socket, handshake);
      const upgrade = { socket, head, protocol, peer: connection.peer, accept: acceptHandshake };
      return void serveUpgrade(message, upgrade).catch((error) =>
        writeRefusal(broken(error, { report, protocol, request }), socket)
      ).finally(() => connection.detached = false);
    }
    connection.detached = true;
    const { protocol } = route;
    const { subprotocol, text } = protocol;
    this.#openSocket(message, socket, {
      head,
      subprotocol,
      text,
      opened: (webSocket) => protocol.socket(webSocket, connection.peer),
    });
  }

  #openSocket(
    message: IncomingMessage,
    socket: Duplex,
    { head, subprotocol, text, headers, opened }: Handshake,
  ): void {
    const { maxMessage, report } = this.#options;
    this.#loadWebSocketServer().then((server) => {
      if (this.#options.draining()) return writeRefusal(draining(headOf(message)), socket);
      // It is safe to set per-request options on the shared server: without `verifyClient`, `handleUpgrade` is
      // synchronous, so no other upgrade can change them in between.
      server.options.handleProtocols = () => subprotocol;
      server.removeAllListeners("headers")
        .on("headers", (lines) => headers?.forEach((value, name) => lines.push(`${name}: ${value}`)));
      server.handleUpgrade(message, socket, head as Buffer, (accepted) => {
        const messageSocket = new WsSocket(accepted, { copies: false, maxMessage, text });
        if (text) {
          // Count received chunks instead of frames as signs of life, because a large message on a slow network may
          // take minutes.
          messageSocket.received = 0;
          socket.on("data", () => messageSocket.received!++);
        }
        opened(messageSocket);
        socket.resume();
      });
    }, (error) => {
      report("cannot load the package ws", error);
      socket.destroy();
    }).catch((error) => {
      report("cannot open a WebSocket", error);
      socket.destroy();
    });
  }
}

/** Creates the server of the package `ws`. The package is loaded only for the first WebSocket, to keep startup fast. */
async function createWebSocketServer(maxMessage: number): Promise<WebSocketServer> {
  const { WebSocketServer } = await importWs();
  return new WebSocketServer({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: maxMessage,
  });
}

/**
 * Returns server options that make `node:http` ignore an `Upgrade` header that no protocol can accept. Java's clients
 * and `curl --http2` add such headers to ordinary requests. Source:
 * {@link https://www.rfc-editor.org/rfc/rfc9110#section-7.8 | RFC 9110 §7.8}.
 */
export function optionsIgnoringUnknownUpgrades(mounts: ProtocolRouter): ServerOptions {
  const shouldUpgradeCallback = (message: IncomingMessage): boolean => {
    const offeredProtocol = message.headers.upgrade?.toLowerCase();
    // A `CONNECT` request has no `Upgrade` header, but counts as an upgrade.
    if (offeredProtocol === undefined || offeredProtocol === "websocket") return true;
    const protocol: SiteProtocol | undefined = mounts.http(headOf(message));
    return offeredProtocol !== "h2c" && protocol?.upgrade !== undefined && !protocol.upgradesOnlySockets;
  };
  return { shouldUpgradeCallback };
}

/** Refuses an upgrade, and closes the connection. */
function writeRefusal({ status, body }: Refusal, socket: Duplex): void {
  const headers = { "content-type": "application/json", "content-length": String(body.length) };
  writeHead(socket, { status, headers: new Headers(headers) });
  socket.resume().end(body);
}

/**
 * Passes a request to {@link Protocol.upgrade}, and sends the response. Rejects only if nothing was sent. Closing the
 * connection is left to the client: if the server closed it while the client is sending, the connection would be reset
 * and the last bytes lost.
 *
 * @param connection `head`: bytes that arrived together with the request. `accept`: opens a WebSocket.
 */
async function serveUpgrade(message: IncomingMessage, { socket, head, protocol, peer, accept }: {
  readonly socket: Socket;
  readonly head: Uint8Array;
  readonly protocol: Protocol;
  readonly peer: Peer;
  readonly accept: (handshake: Handshake) => void;
}): Promise<void> {
  const { PassThrough, promises: { pipeline } } = process.getBuiltinModule("node:stream");
  const input = new PassThrough();
  const request = new NodeRequest(message, "encrypted" in socket);
  const closeController = new AbortController();
  socket.once("close", () => {
    request.abort();
    closeController.abort();
    input.end();
  });
  const disconnect = () => socket.destroy();
  input.write(head);
  // Start reading at once, to notice a client that disconnects. Raise the listener limit, because the two pipes need
  // more than the default of 10.
  socket.setMaxListeners(20).once("end", disconnect).pipe(input);
  const { status, headers, body, cookies = [], tunnel, opened } = await protocol.upgrade!(request, peer);
  const responseHeaders = new Headers(headers);
  for (const cookie of cookies) responseHeaders.append("set-cookie", cookie);
  if (opened !== undefined) {
    if (socket.destroyed) return;
    socket.off("end", disconnect).unpipe(input);
    const subprotocol = responseHeaders.get("sec-websocket-protocol") ?? "";
    responseHeaders.delete("sec-websocket-protocol");
    accept({
      head: input.read() ?? Buffer.alloc(0),
      subprotocol,
      text: true,
      headers: responseHeaders,
      opened,
    });
    return await new Promise((resolve) => socket.once("close", () => resolve()));
  }
  writeHead(socket, { status, headers: responseHeaders });
  if (tunnel === undefined) input.resume();
  else socket.off("end", disconnect).setKeepAlive(true, TUNNEL_KEEP_ALIVE_DELAY);
  // Pass the signal so that a disconnect also cancels a response body that is not producing data.
  const output = tunnel?.(input) ??
    new Response(body as BodyInit | null).body?.pipeThrough(new TransformStream(), {
      signal: closeController.signal,
    });
  // An error means that one side has disconnected.
  await pipeline(output ?? [], socket).catch(disconnect);
}

function writeHead(socket: Duplex, { status, headers }: Pick<Response, "status" | "headers">): void {
  const reason = process.getBuiltinModule("node:http").STATUS_CODES[status] ?? "";
  headers.set("connection", status === 101 ? "upgrade" : "close");
  const lines = [...headers].map(([name, value]) => `${name}: ${value}\r\n`);
  socket.write(Buffer.from(`HTTP/1.1 ${status} ${reason}\r\n${lines.join("")}\r\n`, "latin1"));
}
