/**
 * Sends uploads to the service of `fixtures/uploads/files.ts`, piece by piece.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { responseOn, socketTo } from "./raw_http.ts";

/** Begins `PUT /files/NAME`, and sends five bytes. Without `length`, the body is chunked. */
export function beginUpload(address: string, name: string, length?: number) {
  const socket = socketTo(address);
  const framing = length === undefined ? "transfer-encoding: chunked" : `content-length: ${length}`;
  const write = (text: string) =>
    socket.write(length === undefined ? `${text.length.toString(16)}\r\n${text}\r\n` : text);
  socket.write(`PUT /files/${name} HTTP/1.1\r\nhost: ${address}\r\n${framing}\r\n\r\n`);
  write("first");
  return { write, response: responseOn(socket), [Symbol.dispose]: () => void socket.destroy() };
}

/** Like {@link beginUpload}, over HTTP/2. It writes the frames itself, because `node:http2` ends a stream that it resets. */
export function beginHttp2Upload(
  address: string,
  name: string,
  headers: Readonly<Record<string, string>> = {},
) {
  const socket = socketTo(address).resume();
  const writeFrame = (type: number, flags: number, stream: number, payload: Uint8Array) =>
    socket.write(Buffer.concat([Buffer.of(0, 0, payload.length, type, flags, 0, 0, 0, stream), payload]));
  const fields = {
    ":method": "PUT",
    ":scheme": "http",
    ":authority": address,
    ":path": `/files/${name}`,
    ...headers,
  };
  const withLength = (text: string) => [text.length, ...Buffer.from(text)];
  const block = Object.entries(fields).flatMap((
    [key, value],
  ) => [0, ...withLength(key), ...withLength(value)]);
  const [DATA, HEADERS, RST_STREAM, SETTINGS, END_STREAM, END_HEADERS, CANCEL] = [0, 1, 3, 4, 1, 4, 8];
  socket.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
  writeFrame(SETTINGS, 0, 0, Buffer.of());
  writeFrame(HEADERS, END_HEADERS, 1, Buffer.from(block));
  writeFrame(DATA, 0, 1, Buffer.from("first"));
  return {
    end: () => writeFrame(DATA, END_STREAM, 1, Buffer.of()),
    cancel: () => writeFrame(RST_STREAM, 0, 1, Buffer.of(0, 0, 0, CANCEL)),
    [Symbol.dispose]: () => void socket.destroy(),
  };
}

/** Returns how an upload has ended, or `reading`. */
export async function stateOf(address: string, name: string): Promise<string> {
  return await (await fetch(`http://${address}/files/${name}`)).json();
}
