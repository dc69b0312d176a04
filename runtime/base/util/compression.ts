/**
 * Compression with the web platform's streams, which all runtimes and the edge have.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { type Reading, tooLarge } from "../http/body.ts";
import { concat } from "./bytes.ts";

/**
 * Number of compressed bytes that are passed to the decompressor at a time. Some runtimes inflate a whole chunk before
 * they return any of it. Deflate expands data by at most 1,032 times, so a chunk of this size becomes at most 4 MiB.
 */
const COMPRESSED_CHUNK_BYTES = 4_096;

/** Compresses bytes. */
export async function compress(bytes: Uint8Array, format: "gzip" | "deflate"): Promise<Uint8Array> {
  const output = streamInChunks(bytes, Infinity).pipeThrough(new CompressionStream(format));
  return new Uint8Array(await new Response(output).arrayBuffer());
}

/**
 * Decompresses bytes. Stops and returns `undefined` when the result has more than `limit` bytes.
 *
 * @throws If the bytes are not in the given format.
 */
export async function decompress(
  bytes: Uint8Array,
  { format, limit }: { readonly format: "gzip" | "deflate"; readonly limit: number },
): Promise<Uint8Array | undefined> {
  const reader = streamInChunks(bytes, COMPRESSED_CHUNK_BYTES).pipeThrough(new DecompressionStream(format))
    .getReader();
  const chunks: Uint8Array[] = [];
  let size = 0;
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return concat(chunks);
    size += value.length;
    if (size > limit) {
      await reader.cancel().catch(() => {});
      return undefined;
    }
    chunks.push(value);
  }
}

/** Compresses a message of Connect or gRPC. */
export function gzip(message: Uint8Array): Promise<Uint8Array> {
  return compress(message, "gzip");
}

/**
 * Decompresses a message of Connect or gRPC. An empty message stays empty.
 *
 * @throws {MuonError} `resource_exhausted` if the result is larger than the limit. If the bytes are not gzip,
 * `invalid_argument` for an input, otherwise `internal`.
 */
export async function gunzip(message: Uint8Array, reading: Reading): Promise<Uint8Array> {
  if (message.length === 0) return message;
  const { limit, what, id } = reading;
  const result = await decompress(message, { format: "gzip", limit }).catch((cause) => {
    const status = what === "input" ? "invalid_argument" : "internal";
    throw new MuonError(status, `cannot decompress the ${what}: it is not valid gzip`, { id, cause });
  });
  if (result === undefined) throw tooLarge(`more than ${limit}`, reading);
  return result;
}

function streamInChunks(bytes: Uint8Array, size: number): ReadableStream<Uint8Array<ArrayBuffer>> {
  let offset = 0;
  return new ReadableStream({
    pull(controller) {
      if (offset >= bytes.length) controller.close();
      else controller.enqueue(bytes.subarray(offset, offset += size) as Uint8Array<ArrayBuffer>);
    },
  }, { highWaterMark: 0 });
}
