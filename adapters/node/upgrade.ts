/**
 * Responds to upgrade requests. After one, `node:http` no longer handles the connection.
 *
 * @module
 */

import type { IncomingMessage, ServerOptions } from "node:http";
import type { Socket } from "node:net";
import process from "node:process";
import type { Duplex } from "node:stream";
import type { MessageSocket, Peer, Protocol } from "../../runtime/system/host.ts";
import type { Refusal } from "../../runtime/system/protocol_router.ts";
import { NodeRequest } from "./bare_request.ts";

/** Silence after which TCP checks that the client of a tunnel is still there, in ms. */
const PROBE_AFTER = 60_000;

/** How to open a WebSocket, and who gets it. */
export interface Handshake {
  /** Bytes that have arrived after the request. */
  readonly head: Uint8Array;
  readonly subprotocol: string;
  /** Whether its messages are text. */
  readonly text: boolean | undefined;
  /** Further headers of the response. @default {none} */
  readonly headers?: Headers;
  opened(socket: MessageSocket): void;
}

/** Returns the options with which a server ignores an offer of h2c. Java's client and `curl --http2` add that to any request. */
export function ignoringH2c(): ServerOptions {
  const http = process.getBuiltinModule("node:http");
  const shouldUpgradeCallback = ({ headers }: IncomingMessage): boolean => headers.upgrade !== "h2c";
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
export function writeRefusal({ status, body }: Refusal, socket: Duplex): void {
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
export async function serveUpgrade(message: IncomingMessage, { socket, head, protocol, peer, accept }: {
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
