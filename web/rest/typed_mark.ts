/**
 * Begins each output for the typed client with {@link TYPED_OUTPUT_MARK}. At a site with middleware, that happens
 * after the middleware, so that a filter of responses reads the same text as for plain REST.
 *
 * @module
 */

import { TYPED_CALL_HEADER, TYPED_OUTPUT_MARK } from "../../runtime/base/model/call.ts";
import type { BareAnswer } from "../../runtime/base/http/host.ts";
import type { AnswerForm } from "../../runtime/transport/http_calls.ts";
import { concat, utf8 } from "../../runtime/base/util/bytes.ts";
import { prependToGzip } from "./internal/gzip_prefix.ts";

const MARK = utf8(TYPED_OUTPUT_MARK);
/** What comes before each item of server-sent events. */
const ITEM_START = utf8("\ndata: ");

/** Prefixes the body of a response with the mark, if the body is a single JSON value. */
export function withTypedMark(response: BareAnswer): BareAnswer {
  const { status, headers, body } = response;
  if (status !== 200 || headers["content-type"] !== "application/json") return response;
  if (typeof body === "string") return { ...response, body: TYPED_OUTPUT_MARK + body };
  return body instanceof Uint8Array ? { ...response, body: prependMark(body) } : response;
}

/** Returns a response format that prefixes each item of a stream with the mark. */
export function withTypedItemMarks(format: AnswerForm): AnswerForm {
  const { stream } = format;
  if (stream === undefined) return format;
  return {
    ...format,
    stream: { ...stream, item: (body, compressed) => stream.item(prependMark(body), compressed) },
  };
}

/** A response of a site's application. */
export interface BufferedResponse {
  /** The response itself. */
  readonly response: Response;
  /** Its body, if that is known without reading it. */
  readonly bufferedBody?: Uint8Array | string | undefined;
}

/**
 * Marks the output in a response that has passed a site's middleware. An encoding other than gzip gets no mark, so the
 * client then needs the header.
 *
 * @param variant The value of `muon-call` in a response for the typed client.
 */
export async function withMarkAfterMiddleware(
  { response, bufferedBody }: BufferedResponse,
  variant: string,
): Promise<BufferedResponse> {
  const { status, statusText } = response;
  const type = response.headers.get("content-type")?.split(";")[0];
  const encoding = response.headers.get("content-encoding");
  let body: Uint8Array | ReadableStream<Uint8Array>;
  if (type === "application/json") {
    const bytes = typeof bufferedBody === "string"
      ? utf8(bufferedBody)
      : bufferedBody ?? new Uint8Array(await response.arrayBuffer());
    body = encoding === null ? prependMark(bytes) : prependToGzip(MARK[0]!, bytes);
  } else if (type === "text/event-stream" && encoding === null && response.body !== null) {
    body = withMarkedItems(response.body);
  } else return { response, bufferedBody };
  const marked = new Response(body as BodyInit, { status, statusText, headers: response.headers });
  marked.headers.set(TYPED_CALL_HEADER, variant);
  marked.headers.delete("content-length");
  return { response: marked, bufferedBody: body instanceof Uint8Array ? body : undefined };
}

/** Inserts the mark after each `data: ` that begins a line, wherever the chunks end. */
function withMarkedItems(events: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
  const reader = events.getReader();
  // How many bytes of `ITEM_START` the latest bytes match. The stream's beginning counts as a line break.
  let matched = 1;
  const mark = (chunk: Uint8Array): Uint8Array => {
    const parts: Uint8Array[] = [];
    let start = 0;
    for (let at = 0; at < chunk.length; at++) {
      if (matched === 0) at = chunk.indexOf(ITEM_START[0]!, at);
      if (at < 0) break;
      matched = chunk[at] === ITEM_START[matched] ? matched + 1 : Number(chunk[at] === ITEM_START[0]);
      if (matched < ITEM_START.length) continue;
      parts.push(chunk.subarray(start, at + 1), MARK);
      start = at + 1;
      matched = 0;
    }
    return concat([...parts, chunk.subarray(start)]);
  };
  return new ReadableStream({
    pull: (controller) =>
      reader.read().then(({ done, value }) => done ? controller.close() : controller.enqueue(mark(value))),
    cancel: (reason) => reader.cancel(reason),
  }, { highWaterMark: 0 });
}

function prependMark(json: Uint8Array): Uint8Array {
  return concat([MARK, json]);
}
