/**
 * Streams as text, for clients that do not read envelopes: `EventSource`, `fetch`, `curl -N`.
 * Sources: {@link https://html.spec.whatwg.org/multipage/server-sent-events.html | HTML, server-sent events}, {@link
 * https://github.com/ndjson/ndjson-spec | newline-delimited JSON}.
 *
 * @module
 */

import { concat, utf8 } from "../../util/bytes.ts";
import { accepts, qualityOf } from "./headers.ts";
import type { StreamFormat } from "./stream_format.ts";
import { trailerRecord } from "./stream_protocol.ts";
import { isEndOfEndless } from "../../model/endless.ts";
import { ENDED_BY_STOP } from "../../model/http_response.ts";

const EVENTS = "text/event-stream";
/** Id of the last event. A browser sends it when it reconnects, and the server then tells it to stop. */
export const LAST_EVENT = "end";

/** Messages would arrive late if a proxy compressed or buffered them. */
const AT_ONCE = { "cache-control": "no-store, no-transform", "x-accel-buffering": "no" };
const DATA = utf8("data: ");
const EVENT_END = utf8("\n\n");
const NEW_LINE = utf8("\n");

/** The format that `EventSource` reads. */
export const SERVER_SENT_EVENTS: StreamFormat = {
  headers: { ...AT_ONCE, "content-type": EVENTS },
  eager: true,
  heartbeat: utf8(":\n\n"),
  item: (json) => concat([DATA, json, EVENT_END]),
  end({ error, trailer }, errorText) {
    const { [ENDED_BY_STOP]: _, ...trailers } = trailerRecord(trailer);
    const data = error === undefined ? JSON.stringify(trailers) : errorText(error);
    const next = isEndOfEndless(error) ? "retry: 1000" : `id: ${LAST_EVENT}`;
    return utf8(`event: ${error === undefined ? "end" : "error"}\n${next}\ndata: ${data}\n\n`);
  },
};

function lines(contentType: string): StreamFormat {
  return {
    headers: { ...AT_ONCE, "content-type": contentType },
    heartbeat: NEW_LINE,
    item: (json) => concat([json, NEW_LINE]),
    end: ({ error }, errorText) => utf8(error === undefined ? "" : `{"error":${errorText(error)}}\n`),
  };
}

const LINES = ["application/x-ndjson", "application/jsonl"].map(lines);
const FORMATS = [SERVER_SENT_EVENTS, ...LINES];

/** Returns the text format that an `Accept` header prefers; newline-delimited JSON by default. */
export function textStreamOf(accept: string | null): StreamFormat {
  const qualities = FORMATS.map(({ headers }) => qualityOf(accept, headers["content-type"]));
  const best = Math.max(...qualities);
  return best > 0 ? FORMATS[qualities.indexOf(best)]! : LINES[0]!;
}

/** Whether a client accepts only server-sent events, as `EventSource` does. */
export function wantsEventsAlone(accept: string | null): boolean {
  return accepts(accept, EVENTS) && !/json|\*\/\*/i.test(accept!);
}
