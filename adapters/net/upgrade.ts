/**
 * Responds to upgrade requests. After one, `node:http` no longer handles the connection.
 *
 * @module
 */

import type { IncomingMessage, ServerOptions } from "node:http";
import type { Socket } from "node:net";
import process from "node:process";
import type { Duplex } from "node:stream";
// @ts-types="@types/ws"
import type { WebSocketServer } from "ws";
import type { MessageSocket, Peer, Protocol } from "../../runtime/system/host.ts";
import {
  draining,
  type ProtocolRouter,
  type Refusal,
  type SiteProtocol,
} from "../../runtime/system/protocol_router.ts";
import { loadOnce } from "../../runtime/util/async.ts";
import { broken, type Report } from "../web/report.ts";
import { NodeRequest } from "./bare_request.ts";
import { dropEqualRepeats, headOf } from "./http_bridge.ts";
import { importWs } from "./import_ws.ts";
import { WsSocket } from "./ws_socket.ts";

/** Silence after which TCP checks that the client of a tunnel is still there, in ms. */
const PROBE_AFTER = 60_000;

/** How to open a WebSocket, and who gets it. */
interface Handshake {
  /** Bytes that have arrived after the request. */
  readonly head: Uint8Array;
  readonly subprotocol: string;
  /** Whether its messages are text. */
  readonly text: boolean | undefined;
  /** Further headers of the response. @default {none} */
  readonly headers?: Headers;
  opened(socket: MessageSocket): void;
}

/** Options of {@link Upgrades}. */
export interface UpgradesOptions {
  /** The protocols. */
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
  /** Its socket. */
  readonly socket: Socket;
  /** The client. */
  readonly peer: Peer;
  /** Whether a protocol has taken the connection over. */
  detached: boolean;
}

/** Passes upgrade requests to the mounted protocols, and opens their WebSockets. */
export class Upgrades {
  readonly #options: UpgradesOptions;
  readonly #sockets = loadOnce(() => webSocketServer(this.#options.maxMessage));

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
    const found = mounts.socket(request);
    if ("refusal" in found) {
      const protocol = mounts.http(request);
      if (protocol?.upgrade === undefined) return writeRefusal(found.refusal, socket);
      connection.detached = true;
      const accept = (handshake: Handshake): void => this.#openSocket(message, socket, handshake);
      const upgrade = { socket, head, protocol, peer: connection.peer, accept };
      return void serveUpgrade(message, upgrade).catch((error) =>
        writeRefusal(broken(error, { report, protocol, request }), socket)
      ).finally(() => connection.detached = false);
    }
    connection.detached = true;
    const { protocol } = found;
    const { subprotocol, text } = protocol;
    this.#openSocket(message, socket, {
      head,
      subprotocol,
      text,
      opened: (one) => protocol.socket(one, connection.peer),
    });
  }

  #openSocket(
    message: IncomingMessage,
    socket: Duplex,
    { head, subprotocol, text, headers, opened }: Handshake,
  ): void {
    const { maxMessage, report } = this.#options;
    this.#sockets().then((sockets) => {
      if (this.#options.draining()) return writeRefusal(draining(headOf(message)), socket);
      // Without `verifyClient`, `handleUpgrade` is synchronous, so no other upgrade can change these options in between.
      sockets.options.handleProtocols = () => subprotocol;
      sockets.removeAllListeners("headers")
        .on("headers", (lines) => headers?.forEach((value, name) => lines.push(`${name}: ${value}`)));
      sockets.handleUpgrade(message, socket, head as Buffer, (accepted) => {
        const wrapped = new WsSocket(accepted, { copies: false, maxMessage, text });
        if (text) {
          // Count chunks, not frames: a large message on a slow line may take minutes.
          wrapped.received = 0;
          socket.on("data", () => wrapped.received!++);
        }
        opened(wrapped);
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

/** The package `ws` is loaded with the first WebSocket, to keep startup fast. */
async function webSocketServer(maxMessage: number): Promise<WebSocketServer> {
  const { WebSocketServer } = await importWs();
  return new WebSocketServer({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: maxMessage,
  });
}

/**
 * Returns the options with which a server ignores an offer to upgrade that no protocol can take. Java's clients and
 * `curl --http2` add such offers to ordinary requests.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9110#section-7.8 | RFC 9110 §7.8}.
 */
export function ignoringOffers(mounts: ProtocolRouter): ServerOptions {
  const http = process.getBuiltinModule("node:http");
  const shouldUpgradeCallback = (message: IncomingMessage): boolean => {
    const offer = message.headers.upgrade?.toLowerCase();
    // `CONNECT` has no offer.
    if (offer === undefined || offer === "websocket") return true;
    const protocol: SiteProtocol | undefined = mounts.http(headOf(message));
    return offer !== "h2c" && protocol?.upgrade !== undefined && !protocol.upgradesOnlySockets;
  };
  if ("shouldUpgradeCallback" in http.createServer()) return { shouldUpgradeCallback } as ServerOptions;
  // Node 22.18 and 24.2 lack that option, and decide by this property of the request.
  const offers = new WeakSet<IncomingMessage>();
  class Message extends http.IncomingMessage {
    get upgrade(): boolean {
      return offers.has(this) && shouldUpgradeCallback(this);
    }
    set upgrade(isOffered: boolean) {
      if (isOffered) offers.add(this);
      else offers.delete(this);
    }
  }
  return { IncomingMessage: Message };
}

/** Refuses an upgrade, and closes the connection. */
function writeRefusal({ status, body }: Refusal, socket: Duplex): void {
  const headers = { "content-type": "application/json", "content-length": String(body.length) };
  writeHead(socket, { status, headers: new Headers(headers) });
  socket.resume().end(body);
}

/**
 * Passes a request to {@link Protocol.upgrade}, and sends the response. Rejects only if nothing was sent.
 * The client closes the connection: closing it while the client sends would reset it, and lose the last bytes.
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
  const request = new NodeRequest(message);
  const closed = new AbortController();
  socket.once("close", () => {
    request.abort();
    closed.abort();
    input.end();
  });
  const leave = () => socket.destroy();
  input.write(head);
  // Read at once, to notice a client that leaves. The two pipes need more listeners than the default of 10.
  socket.setMaxListeners(20).once("end", leave).pipe(input);
  const { status, headers, body, cookies = [], tunnel, opened } = await protocol.upgrade!(request, peer);
  const all = new Headers(headers);
  for (const cookie of cookies) all.append("set-cookie", cookie);
  if (opened !== undefined) {
    if (socket.destroyed) return;
    socket.off("end", leave).unpipe(input);
    const subprotocol = all.get("sec-websocket-protocol") ?? "";
    all.delete("sec-websocket-protocol");
    accept({ head: input.read() ?? Buffer.alloc(0), subprotocol, text: true, headers: all, opened });
    return await new Promise((resolve) => socket.once("close", () => resolve()));
  }
  writeHead(socket, { status, headers: all });
  if (tunnel === undefined) input.resume();
  else socket.off("end", leave).setKeepAlive(true, PROBE_AFTER);
  // The signal cancels a body that is silent when the client disconnects.
  const output = tunnel?.(input) ??
    new Response(body as BodyInit | null).body?.pipeThrough(new TransformStream(), { signal: closed.signal });
  // An error means that one side has disconnected.
  await pipeline(output ?? [], socket).catch(leave);
}

function writeHead(socket: Duplex, { status, headers }: Pick<Response, "status" | "headers">): void {
  const reason = process.getBuiltinModule("node:http").STATUS_CODES[status] ?? "";
  headers.set("connection", status === 101 ? "upgrade" : "close");
  const lines = [...headers].map(([name, value]) => `${name}: ${value}\r\n`);
  socket.write(Buffer.from(`HTTP/1.1 ${status} ${reason}\r\n${lines.join("")}\r\n`, "latin1"));
}
