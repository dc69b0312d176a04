/**
 * Responds with the part of a file that a request asks for.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9110#section-14 | RFC 9110, range requests}.
 *
 * @module
 */

import { byteCountOf } from "../model/http_response.ts";
import type { BareAnswer, BareRequest } from "../system/host.ts";
import { utf8 } from "../util/bytes.ts";
import { isSameVersion } from "./conditional.ts";
import { emptyAnswer } from "./empty_answer.ts";

/** The bytes from `start` up to `end`, which is not included. */
export interface ByteRange {
  /** Position of the first byte. */
  readonly start: number;
  /** Position after the last byte. */
  readonly end: number;
}

/**
 * Applies the `Range` of a request to a response of status 200 that has a whole file. A body that is a stream needs
 * `content-length`. A response with `content-range` or `accept-ranges: none` stays as it is.
 *
 * @param read Returns a part of a stream that nobody has begun to read. @default {the earlier bytes are read and dropped}
 */
export function withRange(
  request: Pick<BareRequest, "method" | "headers">,
  answer: BareAnswer,
  read?: (range: ByteRange) => ReadableStream<Uint8Array>,
): BareAnswer {
  const body = typeof answer.body === "string" ? utf8(answer.body) : answer.body;
  if (body === null || "content-range" in answer.headers || answer.headers["accept-ranges"] === "none") {
    return answer;
  }
  const size = body instanceof ReadableStream ? byteCountOf(answer.headers["content-length"]) : body.length;
  if (size === undefined || size === 0) return answer;
  const headers: Record<string, string> = { ...answer.headers, "accept-ranges": "bytes" };
  const ifRange = request.headers.get("if-range");
  const applies = request.method === "GET" && (ifRange === null || isSameVersion(ifRange, headers));
  const range = applies ? rangeOf(request.headers.get("range"), size) : undefined;
  if (range === undefined) return { ...answer, headers };
  const { start, end } = range;
  if (start >= end) {
    headers["content-range"] = `bytes */${size}`;
    return emptyAnswer({ ...answer, headers }, 416);
  }
  headers["content-range"] = `bytes ${start}-${end - 1}/${size}`;
  if (!(body instanceof ReadableStream)) {
    return { ...answer, status: 206, headers, body: body.subarray(start, end) };
  }
  headers["content-length"] = String(end - start);
  return { ...answer, status: 206, headers, body: read?.(range) ?? partOf(body, range) };
}

/** Returns `undefined` for a malformed header, and for several ranges: HTTP lets a server send the whole file then. */
function rangeOf(header: string | null, size: number): ByteRange | undefined {
  const [, first = "", last = ""] = /^bytes=(\d*)-(\d*)$/i.exec(header ?? "") ?? [];
  if (first === "") return last === "" ? undefined : { start: Math.max(0, size - Number(last)), end: size };
  const start = Number(first);
  if (last === "") return { start, end: size };
  return Number(last) < start ? undefined : { start, end: Math.min(Number(last) + 1, size) };
}

/** Skips the bytes before a range, and cancels the stream after it. */
function partOf<T extends Uint8Array>(
  whole: ReadableStream<T>,
  { start, end }: ByteRange,
): ReadableStream<T> {
  const reader = whole.getReader();
  let position = 0;
  return new ReadableStream({
    async pull(controller) {
      let part: Uint8Array;
      do {
        const { done, value } = await reader.read();
        if (done) throw new TypeError("The file is shorter than its content-length");
        part = value.subarray(Math.max(0, start - position), end - position);
        position += value.length;
      } while (part.length === 0);
      controller.enqueue(part as T);
      if (position < end) return;
      controller.close();
      reader.cancel().catch(() => {});
    },
    cancel: (reason) => reader.cancel(reason),
  });
}
