/**
 * Lets an `EventSource` connect again if muon has ended its stream, as at a deployment. The end of the stream, and an
 * error of its handler, stay final.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../model/call.ts";
import { errorReason, MuonError } from "../model/errors.ts";
import { ENDED_BY_STOP } from "../model/http_response.ts";
import type { BareAnswer, BareRequest } from "../system/host.ts";
import type { StreamFormat } from "../transport/http/stream_format.ts";
import { SERVER_SENT_EVENTS } from "../transport/http/text_stream.ts";
import { utf8 } from "../util/bytes.ts";
import { andThen } from "../util/async.ts";
import { errorText, refusal, statusOf } from "./errors.ts";
import { errorTextForChat, eventsFor, type StreamTarget } from "./route_events.ts";

/** Returns the server-sent events of a method, whose interruption lacks the id that marks the last event. */
export function reconnectingEvents(target: StreamTarget): StreamFormat {
  const events = eventsFor(target);
  return {
    ...events,
    end(end, writeError) {
      const error = end.trailer.has(ENDED_BY_STOP) ? refusal("unavailable", "this node stops") : end.error;
      return error !== undefined && isInterruption(error)
        ? retryEvent(error, target)
        : events.end(end, writeError);
    },
  };
}

/** Whether a request is as an `EventSource` sends it. */
export function isEventSource({ method, headers }: BareRequest): boolean {
  return method === "GET" && headers.get("accept")?.includes("text/event-stream") === true &&
    headers.get(TYPED_CALL_HEADER) === null;
}

/** Turns a passing failure into a stream that ends at once. Any status but 200 would close an `EventSource` for good. */
export function withRetry(answer: BareAnswer, target: StreamTarget = {}): BareAnswer {
  const { error, headers } = answer;
  if (error === undefined || !isInterruption(error)) return answer;
  const body = retryEvent(error, target, Number(headers["retry-after"]) || 1);
  return { status: 200, headers: { ...headers, ...SERVER_SENT_EVENTS.headers }, body };
}

/** As {@link withRetry}, if an `EventSource` has sent the request. */
export function withRetryForEventSource(
  answer: BareAnswer | Promise<BareAnswer>,
  request: BareRequest,
  target?: StreamTarget,
): BareAnswer | Promise<BareAnswer> {
  return isEventSource(request) ? andThen(answer, (final) => withRetry(final, target)) : answer;
}

function retryEvent(error: MuonError, { serverSentEvents }: StreamTarget, seconds: number = 1): Uint8Array {
  const data = serverSentEvents ? errorTextForChat(error) : errorText(error);
  return utf8(`event: error\nretry: ${seconds * 1_000}\ndata: ${data}\n\n`);
}

/** Whether an error ends a stream that its reader should open again. The handler has not ended such a stream. */
export function isInterruption(error: MuonError): boolean {
  // The browser may have a renewed cookie by now. If not, its next request gets 401, which is final.
  if (error.id === "muon.permission" || errorReason(error) === "dependency_unavailable") return true;
  // An error whose text was replaced for the caller has muon's error as its cause.
  return [429, 503].includes(statusOf(error)) &&
    [error, error.cause].some((one) => one instanceof MuonError && one.id.startsWith("muon."));
}
