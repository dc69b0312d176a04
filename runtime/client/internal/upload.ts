/**
 * Turns the input of a method that takes an upload into the messages that `transport/upload.ts` describes.
 *
 * @module
 */

import type { Marshal } from "../../codec/codec.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { UploadHeader, UploadSource } from "../../transport/upload.ts";

/** The largest message with bytes of an upload. It must be far below `maxMessage`, whatever the size of a chunk. */
const MAX_CHUNK = 65_536;

/**
 * Returns the input without its bytes, and then the bytes. These are not touched before the first item is sent.
 *
 * @throws {MuonError} `invalid_argument` if the field has neither a `Blob` nor a stream that can be read.
 */
export function uploadItems(input: unknown, field: string): AsyncIterable<unknown> {
  const fields: Readonly<Record<string, unknown>> = Object(input);
  const source = sourceOf(fields[field], field);
  const type = typeof fields.contentType === "string" ? fields.contentType : source.type;
  const header: UploadHeader = {
    ...type && { type },
    ...Number.isSafeInteger(source.size) && { size: source.size },
  };
  let reader: ReadableStreamDefaultReader<unknown> | undefined;
  async function* readItems(): AsyncGenerator<unknown, void> {
    reader = source.stream().getReader();
    yield { ...fields, [field]: header };
    for (let next = await reader.read(); !next.done; next = await reader.read()) {
      const chunk = next.value;
      if (!(chunk instanceof Uint8Array)) throw refusal(`each chunk of "${field}" must be a Uint8Array`);
      for (let at = 0; at < chunk.length; at += MAX_CHUNK) yield chunk.subarray(at, at + MAX_CHUNK);
    }
  }
  const items = readItems();
  const iterator: AsyncIterator<unknown> = {
    next: () => items.next(),
    // Cancel the source first, because the generator's own `return` would wait for a pending read.
    return() {
      reader?.cancel().catch(() => {});
      return items.return();
    },
  };
  return { [Symbol.asyncIterator]: () => iterator };
}

/** Returns a marshal for the items of {@link uploadItems}, which leaves the bytes as they are. */
export function uploadMarshal(marshal: Marshal): Marshal {
  return {
    encode: (item) => item instanceof Uint8Array ? item : marshal.encode(item),
    decode: (body) => marshal.decode(body),
  };
}

function sourceOf(data: unknown, field: string): UploadSource {
  if (data instanceof ReadableStream && !data.locked) return { stream: () => data };
  if (typeof (data as Partial<UploadSource> | undefined)?.stream === "function") return data as UploadSource;
  throw refusal(`"${field}" must be a Blob, or a ReadableStream that has no reader`);
}

function refusal(problem: string): MuonError {
  return new MuonError("invalid_argument", `Cannot send the upload: ${problem}`, { id: "muon.client" });
}
