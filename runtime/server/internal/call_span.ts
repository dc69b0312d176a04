/**
 * Decides whether a call that arrived is recorded as a span.
 *
 * @module
 */

import { grpcMethodOf, packageOf } from "../../base/model/proto_file.ts";
import type { OpenSpan, SpanRecorder, SpanStart } from "../../base/model/span.ts";
import { isSampled, TRACEPARENT, validTraceparent } from "../../base/model/trace.ts";
import type { IncomingCall } from "../../transport/transport.ts";
import type { ServerCall } from "../server_call.ts";
import type { TableEntry } from "./table.ts";

/** Opens the span of a call. Returns `undefined` if its trace is not sampled. */
export function spanOf(
  call: IncomingCall,
  { recorder, entry }: { readonly recorder: SpanRecorder; readonly entry: TableEntry },
): OpenSpan | undefined {
  const { metadata } = call.head;
  const callerTraceparent = metadata.size === 0 ? undefined : validTraceparent(metadata.get(TRACEPARENT));
  if (!recorder.samples(callerTraceparent === undefined ? call.sampled : isSampled(callerTraceparent))) {
    return undefined;
  }
  const { service, definition: { name: endpoint } } = entry;
  const spanStart: SpanStart = {
    kind: "server",
    service: service.name,
    endpoint,
    peer: call.peer.address,
    isInRequest: call.joinsRequestSpan === true,
  };
  return recorder.open(
    call.isGrpc ? { ...spanStart, grpc: { method: grpcMethodOf(packageOf(service), endpoint) } } : spanStart,
    callerTraceparent ?? call.traceparent,
    metadata,
  );
}

/**
 * Attaches a span to a call or event. If the tracer has found another trace in the metadata, such as a B3 trace, the
 * call's `traceparent` is replaced, so that the log shows that trace.
 */
export function joinSpan(call: ServerCall, span: OpenSpan | undefined): void {
  if (span?.within !== undefined && call.traceId !== span.traceparent.slice(3, 35)) {
    call.metadata = call.metadata.with({ [TRACEPARENT]: span.traceparent });
  }
  call.span = span;
}
