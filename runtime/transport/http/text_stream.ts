/**
 * Streams as text, for clients that do not read envelopes: `EventSource`, `fetch`, `curl -N`.
 * Sources: {@link https://html.spec.whatwg.org/multipage/server-sent-events.html | HTML, server-sent events}, {@link
 * https://github.com/ndjson/ndjson-spec | newline-delimited JSON}.
 *
 * @module
 */

import { concat, utf8 } from "../../base/util/bytes.ts";
import { accepts, qualityOf } from "./headers.ts";
import type { StreamFormat } from "./stream_format.ts";
import { trailerRecord } from "./stream_protocol.ts";
import { isEndlessStreamStop } from "../../base/model/endless.ts";
import { ENDED_BY_STOP } from "../../base/model/http_response.ts";

const EVENT_STREAM_TYPE = "text/event-stream";
/**
 * The id of the final server-sent event of a stream. A browser sends this id when it reconnects, and the server's
 * response then makes it stop reconnecting.
 */
export const LAST_EVENT = "end";

/** Headers that keep proxies from compressing or buffering the response, which would delay its messages. */
const NO_BUFFERING_HEADERS = { "cache-control": "no-store, no-transform", "x-accel-buffering": "no" };
const DATA_PREFIX = utf8("data: ");
const EVENT_END = utf8("\n\n");
const NEW_LINE = utf8("\n");

/** The format that `EventSource` reads. */
export const SERVER_SENT_EVENTS: StreamFormat = {
  headers: { ...NO_BUFFERING_HEADERS, "content-type": EVENT_STREAM_TYPE },
  eager: true,
  heartbeat: utf8(":\n\n"),
  item: (json) => concat([DATA_PREFIX, json, EVENT_END]),
  end({ error, trailer }, errorText) {
    const { [ENDED_BY_STOP]: _, ...trailers } = trailerRecord(trailer);
    const data = error === undefined ? JSON.stringify(trailers) : errorText(error);
    const reconnectField = isEndlessStreamStop(error) ? "retry: 1000" : `id: ${LAST_EVENT}`;
    return utf8(`event: ${error === undefined ? "end" : "error"}\n${reconnectField}\ndata: ${data}\n\n`);
  },
};

function jsonLinesFormat(contentType: string): StreamFormat {
  return {
    headers: { ...NO_BUFFERING_HEADERS, "content-type": contentType },
    heartbeat: NEW_LINE,
    item: (json) => concat([json, NEW_LINE]),
    end: ({ error }, errorText) => utf8(error === undefined ? "" : `{"error":${errorText(error)}}\n`),
  };
}

const JSON_LINES_FORMATS = ["application/x-ndjson", "application/jsonl"].map(jsonLinesFormat);
const FORMATS = [SERVER_SENT_EVENTS, ...JSON_LINES_FORMATS];

/** Returns the text format that an `Accept` header prefers; newline-delimited JSON by default. */
export function textStreamOf(accept: string | null): StreamFormat {
  const qualities = FORMATS.map(({ headers }) => qualityOf(accept, headers["content-type"]));
  const bestQuality = Math.max(...qualities);
  return bestQuality > 0 ? FORMATS[qualities.indexOf(bestQuality)]! : JSON_LINES_FORMATS[0]!;
}

/** Whether a client accepts only server-sent events, as `EventSource` does. */
export function acceptsOnlyServerSentEvents(accept: string | null): boolean {
  return accepts(accept, EVENT_STREAM_TYPE) && !/json|\*\/\*/i.test(accept!);
}
