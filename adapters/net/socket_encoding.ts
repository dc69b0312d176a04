/**
 * Makes the sockets of Deno and Bun encode HTTP headers as Node's do.
 *
 * @module
 */

import type { Socket } from "node:net";

/**
 * Makes a TLS socket convert strings to bytes when it writes several chunks at once. Deno otherwise writes `latin1`
 * strings as UTF-8, including the headers from `node:http`.
 */
export function patchDenoTlsWrites(socket: Socket): void {
  // Complete empty writes here, because Deno never completes them. `node:http` ends a streamed response of known length
  // with an empty write.
  const originalWrite = socket._write;
  socket._write = (chunk, encoding, done) =>
    chunk.length === 0 ? done() : originalWrite.call(socket, chunk, encoding, done);
  const originalWritev = socket._writev;
  if (originalWritev === undefined) return;
  socket._writev = (chunks, done) => {
    const bytes = chunks.map(({ chunk, encoding }) => ({
      chunk: typeof chunk === "string" ? Buffer.from(chunk, encoding) : chunk,
      encoding: "buffer" as BufferEncoding, // Node's streams use this encoding name for chunks that are bytes.
    }));
    originalWritev.call(socket, bytes, done);
  };
}

/**
 * Makes a socket write each character of a string as one byte. Bun's `node:http` otherwise writes headers as UTF-8, and
 * metadata that is not ASCII would arrive encoded twice. Bodies are bytes already.
 */
export function writeHeadsAsBytes(socket: Socket): void {
  const originalWrite = socket.write.bind(socket) as (
    chunk: Uint8Array | string,
    ...rest: unknown[]
  ) => boolean;
  socket.write = ((chunk: Uint8Array | string, ...rest: unknown[]) => {
    if (typeof chunk !== "string") return originalWrite(chunk, ...rest);
    return originalWrite(Buffer.from(chunk, "latin1"), ...rest.filter((arg) => typeof arg !== "string"));
  }) as typeof socket.write;
}
