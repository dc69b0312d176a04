/**
 * Passes sockets to protocols that have the deprecated method `connection`.
 *
 * @module
 */

import type { Socket } from "node:net";
import type { ByteStream, Peer, Protocol, RequestHead } from "../../../runtime/system/host.ts";
import { LONGEST_HEAD } from "../../web/bounds.ts";

const HEAD_END = "\r\n\r\n";
/** How many bytes are buffered for a slow reader before the socket is paused. */
const READ_BUFFER_BYTES = 65_536;

/**
 * Offers a socket to the protocols, and returns whether one of them matched the first request and took the socket. If
 * none did, the socket is paused and all its bytes can still be read.
 */
export async function offerConnection(
  { socket, peer }: { readonly socket: Socket; readonly peer: Peer },
  protocols: readonly Protocol[],
): Promise<boolean> {
  const head = await new Promise<RequestHead | undefined>((resolve) => peekHead(socket, resolve));
  const protocol = head && protocols.find((candidate) => candidate.matches(head));
  protocol?.connection?.(streamOf(socket), peer);
  return protocol !== undefined;
}

/**
 * Calls `done` with the head of the first request, or with `undefined` if there is no valid head. Puts the bytes that
 * it has read back into the socket. The HTTP/2 preface counts as a request here, with method `PRI` and path `*`.
 */
function peekHead(socket: Socket, done: (head: RequestHead | undefined) => void): void {
  const chunks: Uint8Array[] = [];
  const onData = (chunk: Uint8Array) => {
    chunks.push(chunk);
    const bytes = Buffer.concat(chunks);
    const headEndIndex = bytes.indexOf(HEAD_END);
    // Keep reading only up to the maximum length of a head. `node:http` will refuse a longer head.
    if (headEndIndex < 0 && bytes.length < LONGEST_HEAD && looksLikeRequest(bytes)) return;
    socket.off("data", onData);
    socket.off("end", onEarlyEnd);
    socket.pause();
    socket.unshift(bytes);
    done(headEndIndex < 0 ? undefined : parseHead(bytes.toString("latin1", 0, headEndIndex)));
  };
  // The client closed its side before it sent a request.
  const onEarlyEnd = (): void => void socket.destroy();
  socket.on("data", onData);
  socket.on("end", onEarlyEnd);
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
  const [requestLine = "", ...lines] = text.split("\r\n");
  const [method, path, version] = requestLine.split(" ");
  if (!method || !path || !version?.startsWith("HTTP/")) return undefined;
  const headers = new Map<string, string>();
  for (const line of lines) {
    const colonIndex = line.indexOf(":");
    if (colonIndex <= 0) continue;
    const name = line.slice(0, colonIndex).toLowerCase();
    const value = line.slice(colonIndex + 1).trim();
    const previousValue = headers.get(name);
    headers.set(name, previousValue === undefined ? value : `${previousValue}, ${value}`);
  }
  return { method, path, header: (name) => headers.get(name) ?? null };
}

/**
 * Wraps a socket in a readable and a writable stream. Back-pressure works in both directions, and cancelling one stream
 * leaves the other open.
 */
function streamOf(socket: Socket): ByteStream {
  let isReadable = true;
  const readable = new ReadableStream<Uint8Array>({
    start(controller) {
      socket.on("data", (chunk: Uint8Array) => {
        if (!isReadable) return;
        controller.enqueue(new Uint8Array(chunk.buffer as ArrayBuffer, chunk.byteOffset, chunk.length));
        if ((controller.desiredSize ?? 0) <= 0) socket.pause();
      });
      const endStream = (error?: unknown) => {
        if (!isReadable) return;
        isReadable = false;
        if (error === undefined) controller.close();
        else controller.error(error);
      };
      socket.on("end", () => endStream());
      socket.on("error", endStream);
      socket.on("close", () => endStream(new TypeError("The connection is closed")));
    },
    pull() {
      socket.resume();
    },
    cancel() {
      isReadable = false;
      socket.resume();
    },
  }, { highWaterMark: READ_BUFFER_BYTES, size: (chunk) => chunk?.byteLength ?? 0 });
  const writable = new WritableStream<Uint8Array>({
    write: (chunk) =>
      new Promise((resolve, reject) => socket.write(chunk, (error) => error ? reject(error) : resolve())),
    close: () => new Promise((resolve) => socket.end(resolve)),
    abort: () => void socket.destroy(),
  });
  return { readable, writable };
}
