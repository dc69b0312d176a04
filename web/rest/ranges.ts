/**
 * Responds with the part of a file that a request asks for.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9110#section-14 | RFC 9110, range requests}.
 *
 * @module
 */

import { byteCountOf } from "../../runtime/base/model/http_response.ts";
import type { BareAnswer, BareRequest } from "../../runtime/base/http/host.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { isSameVersion } from "./conditional.ts";
import { bodilessResponse } from "./empty_response.ts";

/** The bytes from `start` up to `end`, which is not included. */
export interface ByteRange {
  /** Position of the first byte. */
  readonly start: number;
  /** Position after the last byte. */
  readonly end: number;
}

/**
 * Applies the `Range` header of a request to a 200 response that contains a whole file. If the body is a stream, the
 * response needs `content-length`. A response with `content-range` or `accept-ranges: none` is returned unchanged.
 *
 * @param readRange Returns a stream of only the requested range. It is used instead of the response's stream, which is still
 *   unread. @default {the earlier bytes are read and dropped}
 */
export function applyRangeHeader(
  request: Pick<BareRequest, "method" | "headers">,
  response: BareAnswer,
  readRange?: (range: ByteRange) => ReadableStream<Uint8Array>,
): BareAnswer {
  const body = typeof response.body === "string" ? utf8(response.body) : response.body;
  if (body === null || "content-range" in response.headers || response.headers["accept-ranges"] === "none") {
    return response;
  }
  const size = body instanceof ReadableStream ? byteCountOf(response.headers["content-length"]) : body.length;
  if (size === undefined || size === 0) return response;
  const headers: Record<string, string> = { ...response.headers, "accept-ranges": "bytes" };
  const ifRange = request.headers.get("if-range");
  const isRangeApplicable = request.method === "GET" && (ifRange === null || isSameVersion(ifRange, headers));
  const range = isRangeApplicable ? rangeOf(request.headers.get("range"), size) : undefined;
  if (range === undefined) return { ...response, headers };
  const { start, end } = range;
  if (start >= end) {
    headers["content-range"] = `bytes */${size}`;
    return bodilessResponse({ ...response, headers }, 416);
  }
  headers["content-range"] = `bytes ${start}-${end - 1}/${size}`;
  if (!(body instanceof ReadableStream)) {
    return { ...response, status: 206, headers, body: body.subarray(start, end) };
  }
  headers["content-length"] = String(end - start);
  return { ...response, status: 206, headers, body: readRange?.(range) ?? sliceStream(body, range) };
}

/**
 * Parses a `Range` header. Returns `undefined` if the header is malformed or has several ranges: HTTP lets a server
 * send the whole file in these cases.
 */
function rangeOf(header: string | null, size: number): ByteRange | undefined {
  const [, firstByteText = "", lastByteText = ""] = /^bytes=(\d*)-(\d*)$/i.exec(header ?? "") ?? [];
  if (firstByteText === "") {
    return lastByteText === "" ? undefined : { start: Math.max(0, size - Number(lastByteText)), end: size };
  }
  const start = Number(firstByteText);
  if (lastByteText === "") return { start, end: size };
  return Number(lastByteText) < start ? undefined : { start, end: Math.min(Number(lastByteText) + 1, size) };
}

/** Returns one range of a stream. It skips the bytes before the range, and cancels the source after the range. */
function sliceStream<T extends Uint8Array>(
  source: ReadableStream<T>,
  { start, end }: ByteRange,
): ReadableStream<T> {
  const reader = source.getReader();
  let position = 0;
  return new ReadableStream({
    async pull(controller) {
      let chunk: Uint8Array;
      do {
        const { done, value } = await reader.read();
        if (done) throw new TypeError("The file is shorter than its content-length");
        chunk = value.subarray(Math.max(0, start - position), end - position);
        position += value.length;
      } while (chunk.length === 0);
      controller.enqueue(chunk as T);
      if (position < end) return;
      controller.close();
      reader.cancel().catch(() => {});
    },
    cancel: (reason) => reader.cancel(reason),
  });
}
