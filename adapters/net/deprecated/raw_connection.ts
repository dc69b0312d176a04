/**
 * Passes sockets to protocols that have the deprecated method `connection`.
 *
 * @module
 */

import type { Socket } from "node:net";
import type { ByteStream, Peer, Protocol, RequestHead } from "../../../runtime/system/host.ts";
import { LONGEST_HEAD } from "../../web/bounds.ts";

const END = "\r\n\r\n";
/** Bytes that are held for a slow reader. */
const WINDOW = 65_536;

/** Returns whether a protocol matched the first request and took the socket. If not, the socket is unread and paused. */
export async function offerConnection(
  { socket, peer }: { readonly socket: Socket; readonly peer: Peer },
  protocols: readonly Protocol[],
): Promise<boolean> {
  const head = await new Promise<RequestHead | undefined>((resolve) => peekHead(socket, resolve));
  const protocol = head && protocols.find((one) => one.matches(head));
  protocol?.connection?.(streamOf(socket), peer);
  return protocol !== undefined;
}

/**
 * Calls back with the head of the first request, or `undefined` if there is none. Puts back what it read.
 * HTTP/2's preface is a request for this purpose: method `PRI`, path `*`.
 */
function peekHead(socket: Socket, done: (head: RequestHead | undefined) => void): void {
  const chunks: Uint8Array[] = [];
  const read = (chunk: Uint8Array) => {
    chunks.push(chunk);
    const bytes = Buffer.concat(chunks);
    const end = bytes.indexOf(END);
    // What is longer is left to `node:http` to refuse.
    if (end < 0 && bytes.length < LONGEST_HEAD && looksLikeRequest(bytes)) return;
    socket.off("data", read);
    socket.off("end", gone);
    socket.pause();
    socket.unshift(bytes);
    done(end < 0 ? undefined : parseHead(bytes.toString("latin1", 0, end)));
  };
  // The client closed its side before it sent a request.
  const gone = (): void => void socket.destroy();
  socket.on("data", read);
  socket.on("end", gone);
}

/** Whether bytes may be the start of a request: a method in upper-case letters, then a space. */
function looksLikeRequest(bytes: Uint8Array): boolean {
  for (let i = 0; i < bytes.length && i < 32; i++) {
    if (bytes[i] === 0x20) return i > 0;
    if (bytes[i]! < 0x2d || bytes[i]! > 0x5a) return false;
  }
  return bytes.length < 32;
}

function parseHead(text: string): RequestHead | undefined {
  const [first = "", ...lines] = text.split("\r\n");
  const [method, path, version] = first.split(" ");
  if (!method || !path || !version?.startsWith("HTTP/")) return undefined;
  const headers = new Map<string, string>();
  for (const line of lines) {
    const colon = line.indexOf(":");
    if (colon <= 0) continue;
    const name = line.slice(0, colon).toLowerCase();
    const value = line.slice(colon + 1).trim();
    const before = headers.get(name);
    headers.set(name, before === undefined ? value : `${before}, ${value}`);
  }
  return { method, path, header: (name) => headers.get(name) ?? null };
}

/** Both halves of a socket; back-pressure works both ways, and cancelling one half leaves the other open. */
function streamOf(socket: Socket): ByteStream {
  let open = true;
  const readable = new ReadableStream<Uint8Array>({
    start(controller) {
      socket.on("data", (chunk: Uint8Array) => {
        if (!open) return;
        controller.enqueue(new Uint8Array(chunk.buffer as ArrayBuffer, chunk.byteOffset, chunk.length));
        if ((controller.desiredSize ?? 0) <= 0) socket.pause();
      });
      const end = (error?: unknown) => {
        if (!open) return;
        open = false;
        if (error === undefined) controller.close();
        else controller.error(error);
      };
      socket.on("end", () => end());
      socket.on("error", end);
      socket.on("close", () => end(new TypeError("The connection is closed")));
    },
    pull() {
      socket.resume();
    },
    cancel() {
      open = false;
      socket.resume();
    },
  }, { highWaterMark: WINDOW, size: (chunk) => chunk?.byteLength ?? 0 });
  const writable = new WritableStream<Uint8Array>({
    write: (chunk) =>
      new Promise((resolve, reject) => socket.write(chunk, (error) => error ? reject(error) : resolve())),
    close: () => new Promise((resolve) => socket.end(resolve)),
    abort: () => void socket.destroy(),
  });
  return { readable, writable };
}
