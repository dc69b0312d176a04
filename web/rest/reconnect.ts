/**
 * Lets an `EventSource` reconnect if muon has ended its stream, for example during a deployment. It does not reconnect
 * after the normal end of the stream, or after an error of the handler.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../runtime/base/model/call.ts";
import { errorReason, MuonError } from "../../runtime/base/model/errors.ts";
import type { BareAnswer, BareRequest } from "../../runtime/base/http/host.ts";
import { SERVER_SENT_EVENTS, type StreamFormat } from "../../runtime/transport/http_calls.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { andThen } from "../../runtime/base/util/async.ts";
import { restErrorJson, restStatusOf } from "./errors.ts";
import { errorAtEnd, errorTextForChat, eventStreamFormatFor, type StreamTarget } from "./route_events.ts";

/**
 * Returns a format of server-sent events that lets the client reconnect after an interruption. The error event of an
 * interruption lacks the id that marks the final event.
 */
export function reconnectingEvents(target: StreamTarget): StreamFormat {
  const events = eventStreamFormatFor(target);
  return {
    ...events,
    end(end, writeError) {
      const error = errorAtEnd(end);
      return error !== undefined && isStreamInterruption(error)
        ? retryEvent(error, target)
        : events.end(end, writeError);
    },
  };
}

/** Whether a request looks like one from an `EventSource`. */
export function isEventSource({ method, headers }: BareRequest): boolean {
  return method === "GET" && headers.get("accept")?.includes("text/event-stream") === true &&
    headers.get(TYPED_CALL_HEADER) === null;
}

/**
 * Turns the response for a temporary failure into a 200 stream that ends at once, so that an `EventSource` reconnects.
 * Any other status would close the `EventSource` permanently.
 */
export function asRetryEventResponse(response: BareAnswer, target: StreamTarget = {}): BareAnswer {
  const { error, headers } = response;
  if (error === undefined || !isStreamInterruption(error)) return response;
  const body = retryEvent(error, target, Number(headers["retry-after"]) || 1);
  return { status: 200, headers: { ...headers, ...SERVER_SENT_EVENTS.headers }, body };
}

/** Applies {@link asRetryEventResponse} only if an `EventSource` has sent the request. */
export function withRetryForEventSource(
  response: BareAnswer | Promise<BareAnswer>,
  request: BareRequest,
  target?: StreamTarget,
): BareAnswer | Promise<BareAnswer> {
  return isEventSource(request)
    ? andThen(response, (settled) => asRetryEventResponse(settled, target))
    : response;
}

function retryEvent(error: MuonError, { serverSentEvents }: StreamTarget, seconds: number = 1): Uint8Array {
  const data = serverSentEvents ? errorTextForChat(error) : restErrorJson(error);
  return utf8(`event: error\nretry: ${seconds * 1_000}\ndata: ${data}\n\n`);
}

/**
 * Whether an error is an interruption by muon, after which the client should open the stream again. An error of the
 * handler is not an interruption.
 */
export function isStreamInterruption(error: MuonError): boolean {
  // Reconnect after a permission is lost, because the browser may have a renewed cookie by then. If it has none, its
  // next request gets 401, which is final.
  if (error.id === "muon.permission" || errorReason(error) === "dependency_unavailable") return true;
  // Check the cause too: if the error's text was replaced for the caller, muon's original error is the cause.
  return [429, 503].includes(restStatusOf(error)) &&
    [error, error.cause].some((candidate) =>
      candidate instanceof MuonError && candidate.id.startsWith("muon.")
    );
}
