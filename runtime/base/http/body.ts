/**
 * Reads whole bodies, up to a size limit.
 *
 * @module
 */

import { EMPTY } from "../util/bytes.ts";
import { ChunkReader } from "../util/chunk_reader.ts";
import { Reassembly } from "../util/reassembly.ts";
import { MuonError, withReason } from "../model/errors.ts";

interface Body {
  readonly body: ReadableStream<Uint8Array> | null;
  bytes(): Promise<Uint8Array>;
  arrayBuffer?(): Promise<ArrayBuffer>;
}

/** A request or a response. */
interface Message extends Body {
  readonly headers: { get(name: string): string | null };
}

/** Options for reading a body. */
export interface Reading {
  /** Maximum size in bytes. */
  readonly limit: number;
  /** What the body is, for the error. An input that is too large was not processed. */
  readonly what: "input" | "output" | "answer" | "delivery";
  /** Id of the error. */
  readonly id: string;
}

/**
 * Reads a whole body.
 *
 * @param message Request or response.
 * @param reading Size limit, and details for the error.
 * @throws {MuonError} `resource_exhausted`, if the body is too large. The rest is not read.
 */
export function readBody(message: Message, reading: Reading): Promise<Uint8Array> {
  const { headers } = message;
  return readSized(
    message,
    lengthOf(headers.get("content-length"), headers.get("content-encoding")),
    reading,
  );
}

/**
 * Returns a body's length from its headers; `null` if it is unknown. For a compressed body, `content-length` is not the
 * length of the content.
 */
export function lengthOf(length: string | null, encoding: string | null): string | null {
  return encoding === null ? length : null;
}

/** Like {@link readBody}, for a body whose length is already known; `null` if it is not. */
export function readSized(message: Body, length: string | null, reading: Reading): Promise<Uint8Array> {
  if (length === null) return readParts(message.body, reading);
  if (Number(length) > reading.limit) return refuse(message, length, reading);
  return bytesOf(message);
}

/**
 * Reads a body without a limit. On Bun, `arrayBuffer` costs several times as much as `bytes`. But another server's
 * imitation of a `Request` may lack `bytes`: that of @hono/node-server 1 throws.
 */
export function bytesOf(message: Body): Promise<Uint8Array> {
  const prefersBytes = message.arrayBuffer === undefined ||
    message.arrayBuffer === Request.prototype.arrayBuffer;
  return prefersBytes ? message.bytes() : message.arrayBuffer!().then((buffer) => new Uint8Array(buffer));
}

async function refuse(message: Body, length: string, reading: Reading): Promise<never> {
  await message.body?.cancel().catch(() => {});
  throw tooLarge(length, reading);
}

async function readParts(body: ReadableStream<Uint8Array> | null, reading: Reading): Promise<Uint8Array> {
  if (body === null) return EMPTY;
  const reader = new ChunkReader(body);
  const parts = new Reassembly();
  for (;;) {
    const value = await reader.read();
    if (value === undefined) break;
    if (parts.length + value.length > reading.limit) {
      await reader.cancel();
      throw tooLarge(`more than ${reading.limit}`, reading);
    }
    parts.add(value);
  }
  return parts.length === 0 ? EMPTY : parts.take();
}

/** Returns the error for a message that is too large. */
export function tooLarge(size: string | number, { what, limit, id }: Reading): MuonError {
  const error = new MuonError(
    "resource_exhausted",
    `the ${what} has ${size} bytes: at most ${limit} are taken (limit maxMessage)`,
    { id, notProcessed: what === "input" },
  );
  if (what === "output") return withReason(error, "output_too_large");
  return withReason(error, what === "input" && Number(size) >= 0 ? "input_too_large" : "body_too_large");
}

/** Returns the size that counts against `maxMessage`. A file counts with its own size, not with that of its base64. */
export function sizeWithoutBase64(value: unknown, encodedSize: number): number {
  const fileBytes = fileBytesIn(value);
  return Math.max(fileBytes, encodedSize - Math.ceil(fileBytes / 3));
}

function fileBytesIn(value: unknown): number {
  if (ArrayBuffer.isView(value)) return value.byteLength;
  if (typeof value !== "object" || value === null) return 0;
  return Object.values(value).reduce<number>((sum, item) => sum + fileBytesIn(item), 0);
}
