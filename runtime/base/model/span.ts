/**
 * What a process records of its calls, events and log lines.
 *
 * @module
 */

import type { Attempt, Status } from "./errors.ts";
import type { Metadata } from "./metadata.ts";
import type { Decision } from "./selection.ts";
import { TRACEPARENT } from "./trace.ts";

/** Whether a span is a call that was made or handled, or an event that was published or handled; as in OpenTelemetry. */
export type SpanKind = "client" | "server" | "producer" | "consumer";

/** A call or an event, as one process saw it. Metadata is never recorded. */
export interface Span {
  /**
   * The side that recorded the span. A call has two spans: `client` where it was made, and `server` where it was
   * handled.
   */
  readonly kind: SpanKind;
  /** Id of the trace. */
  readonly trace: string;
  /**
   * Id of the span. It is missing if the trace is not sampled, and the call was recorded only because it failed or was
   * slow.
   */
  readonly id?: string;
  /**
   * Id of the span that made this call or event. The first span of a trace also has a parent id, but that parent was
   * never recorded.
   */
  readonly parent?: string;
  /**
   * The service that was called. For an event, this is the service that published or handled it, or an empty string if
   * that was not a service.
   */
  readonly service: string;
  /** Endpoint, or the topic of an event. */
  readonly endpoint: string;
  /**
   * Set if the span is a handler's use of a store. `service` is then the kind of store, and `endpoint` is the
   * operation.
   */
  readonly store?: true;
  /** Service whose handler made the call. */
  readonly from?: string;
  /** Caller's address, for a call that was handled. */
  readonly peer?: string;
  /** When the span began, in ms since the epoch. */
  readonly start: number;
  /** The duration of the span, in ms. For a stream, this is the time until the stream ended. */
  readonly ms: number;
  /** `ok`, or the status of the error if the call or event failed. */
  readonly status: Status | "ok";
  /** The message of the error, if the call or event failed. */
  readonly detail?: string;
  /** Id of the node that was called. */
  readonly node?: string;
  /** Earlier attempts that failed. */
  readonly attempts?: readonly Attempt[];
  /** How the node was picked. */
  readonly decision?: Decision;
  /** Input and output of a handler, if the process records them and the reader asks for them. */
  readonly payload?: Readonly<Record<"input" | "output", RecordedValues>>;
  /**
   * Id of the account that a guard has verified. Like the payload, it is present only if the process records payloads
   * and the reader asks for them.
   */
  readonly account?: string;
}

/** An HTTP request to a site. Its query, its headers and its body are never recorded. */
export interface RecordedRequest {
  /** The unique id of the request. */
  readonly id: string;
  /** When the request arrived, in ms since the epoch. */
  readonly start: number;
  /** The time until the response began, in ms. */
  readonly ms: number;
  /** The HTTP method of the request. */
  readonly verb: string;
  /** The path of the request. */
  readonly path: string;
  /** The HTTP status of the response. */
  readonly status: number;
  /** The service whose method handled the request. @default {it has reached no method} */
  readonly service?: string | undefined;
  /** The name of the method that handled the request, as on a typed client. */
  readonly member?: string | undefined;
  /** The account that sent the request, as far as the gateway knows. @default {not known} */
  readonly account?: string | undefined;
  /** Id of the trace of the call that the request caused. @default {not known} */
  readonly trace?: string | undefined;
  /** The message of the error that a route has thrown, or with which muon has responded. @default {none} */
  readonly error?: string | undefined;
}

/** The variable with which `muon dev` makes its processes record inputs and outputs. */
export const TRACE_PAYLOADS = "MUON_TRACE_PAYLOADS";

/** An input or output, with its credentials redacted. */
export interface RecordedValues {
  /** The value as JSON, with one line for each item of a stream. It is empty if there was no value. */
  readonly text: string;
  /** Whether part of the value was left out, because it was too large or was binary. */
  readonly isCut: boolean;
}

/** Decodes the inputs of a call, and encodes its outputs. */
export interface ValueCodec {
  /** Decodes an input. */
  decode(bytes: Uint8Array): unknown;
  /** Encodes an output. */
  encode(value: unknown): Uint8Array;
}

/** A codec that also records the inputs and outputs of one call. */
export interface PayloadTap extends ValueCodec {
  /** Attaches the recorded values to a span as its payload, including values that are recorded later. */
  keepFor(span: OpenSpan): void;
}

/** Records inputs and outputs. */
export interface PayloadRecorder {
  /** Wraps the codec of a call so that it records the values that it decodes and encodes. */
  tap(codec: ValueCodec, endpoint: string): PayloadTap;
  /** Adds a value to the payload of a span. This is for values that do not pass through a wrapped codec. */
  add(span: OpenSpan, side: "input" | "output", value: unknown): void;
  /** Records the account that made a call. */
  addAccount(span: OpenSpan, id: string): void;
}

/** The gRPC details of a span, which are passed only to OpenTelemetry. */
export interface OverGrpc {
  /**
   * gRPC's name of the method, and the `host:port` that the caller has named. It is set only for a call over gRPC.
   */
  readonly grpc?: { readonly method: string; readonly address?: string };
}

/** What is known of a span when it begins. */
export type SpanStart = Pick<Span, "kind" | "service" | "endpoint" | "from" | "peer" | "store"> & OverGrpc & {
  /**
   * Whether the span begins in the async context of an HTTP request, which may have its own span in OpenTelemetry.
   * @default {false}
   */
  readonly isInRequest?: boolean;
};

/** What is known of a span when it ends. */
export type SpanEnd = Partial<Pick<Span, "status" | "detail" | "node" | "attempts" | "decision">> & OverGrpc;

/** A span that has not ended. */
export interface OpenSpan {
  /** The `traceparent` of everything that is called or published within the span. */
  readonly traceparent: string;
  /** Further metadata that a call or event must carry to continue the trace, such as B3's headers. @default {nothing} */
  readonly propagated?: Readonly<Record<string, string>> | undefined;
  /**
   * Runs a handler with this span as the active span, so that the spans of other instrumentation become its children.
   * @default {nothing else records spans}
   */
  within?<T>(work: () => T): T;
  /** Opens a child span of this span. */
  child?(start: SpanStart): OpenSpan;
  /**
   * Ends the span. `status` is `ok` by default. Only the first call has an effect.
   *
   * @param thrown What the handler has thrown. Only OpenTelemetry gets its stack.
   */
  end(how?: SpanEnd, thrown?: unknown): void;
}

/**
 * Returns the metadata of a call or event with the trace context of a span added. If the metadata already has
 * `baggage`, that value is kept.
 */
export function withinSpan(metadata: Metadata, { traceparent, propagated }: OpenSpan): Metadata {
  const baggage = metadata.get("baggage");
  const propagatedMetadata = propagated === undefined
    ? metadata
    : withoutOldB3(metadata, propagated).with(propagated).with(baggage ? { baggage } : {});
  return propagatedMetadata.has(TRACEPARENT)
    ? propagatedMetadata.with({ [TRACEPARENT]: traceparent })
    : propagatedMetadata.traced({ traceparent });
}

/**
 * Removes incoming B3 headers if the span propagates B3 itself. B3 has a single-header and a multi-header format.
 * Headers that arrived in the other format, for example through a gateway, would name a wrong parent, and could take
 * precedence.
 */
function withoutOldB3(metadata: Metadata, propagated: Readonly<Record<string, string>>): Metadata {
  if (!("b3" in propagated || "x-b3-traceid" in propagated)) return metadata;
  return [...metadata].reduce(
    (rest, [key]) => /^(?:b3$|x-b3-)/.test(key) ? rest.without(key) : rest,
    metadata,
  );
}

/** Records spans. */
export interface SpanRecorder {
  /** The duration in ms above which a call is recorded even if its trace is not sampled. */
  readonly slow: number;
  /** Records inputs and outputs. @default {they are not recorded} */
  readonly payloads?: PayloadRecorder | undefined;
  /**
   * Whether a call or event gets a span. With OpenTelemetry the result is always true, because its sampler decides when
   * the span opens.
   *
   * @param sampled Whether the trace has been sampled so far. @default {the trace begins now}
   */
  samples(sampled?: boolean): boolean;
  /**
   * Opens a span.
   *
   * @param traceparent The caller's `traceparent`, which must be valid, or `undefined` if the trace begins here.
   * @param metadata The call's metadata, which may carry more trace context: `tracestate`, `baggage`, or the headers of
   *   another format.
   */
  open(start: SpanStart, traceparent: string | undefined, metadata?: Metadata): OpenSpan;
  /** Records a call that failed or was slow, if its trace is not sampled. A call in a sampled trace already has a span. */
  keep(call: SpanStart & SpanEnd & { readonly ms: number }, traceparent: string | undefined): void;
}

/** A log line. */
export interface RecordedLine {
  /** When the line was written, in ISO 8601 and UTC. */
  readonly time: string;
  /** Severity. */
  readonly level: "debug" | "info" | "warn" | "error";
  /** Message. */
  readonly message: string;
  /** The fields of the line, such as `service` and `trace`. Secrets are redacted. */
  readonly [field: string]: unknown;
}

/** Selects traces by their spans. A span must meet all conditions. */
export interface SpanSearch {
  /** The service of the span. @default {any} */
  readonly service?: string | undefined;
  /** The endpoint or the topic of the span. @default {any} */
  readonly endpoint?: string | undefined;
  /** Whether the span must have failed. @default {false} */
  readonly failed?: boolean | undefined;
  /** Whether the slowest traces are wanted instead of the latest. @default {false} */
  readonly slowest?: boolean | undefined;
  /** The most traces to find. */
  readonly limit: number;
}

/** Input of `Debug.Recent`. */
export interface RecentRequest {
  /** The kinds of record to return. @default {all three} */
  readonly what?: readonly ("calls" | "spans" | "lines")[];
  /** Returns only the records that belong to the trace with this id. @default {all traces} */
  readonly trace?: string;
  /** Returns only the calls and spans that this search finds. @default {all} */
  readonly search?: SpanSearch | undefined;
  /** How many of the already recorded entries of each kind to return. @default {all} */
  readonly latest?: number;
  /** Whether the stream stays open and delivers new records as they are made. @default {false: it ends} */
  readonly follow?: boolean;
  /** With `follow`, how long new records are collected before each item is sent, in ms. @default {100} */
  readonly interval?: number;
  /** Whether to include {@link Span.payload} in the spans, and {@link Recent.requests} in the items. @default {false} */
  readonly payloads?: boolean;
}

/** Input of `Debug.Explain`: a call that the node could make. */
export interface ExplainRequest {
  /** Service to call. */
  readonly service: string;
  /** Endpoint to call: `Greeter.Hello`. */
  readonly endpoint: string;
}

/**
 * One item of the stream that `Debug.Recent` returns. It has the records that are new since the previous item, oldest
 * first.
 */
export interface Recent {
  /** The latest 256 calls and events that failed or took longer than 500 ms. */
  readonly calls: readonly Span[];
  /** The latest 10,000 spans of sampled traces. */
  readonly spans: readonly Span[];
  /** The latest 1,000 log lines. */
  readonly lines: readonly RecordedLine[];
  /** The latest 300 requests to the process's site, if it records payloads and the reader asks for them. @default {none} */
  readonly requests?: readonly RecordedRequest[];
}

/** The maximum number of spans that the edge sends to `muon.trace` in one call. */
export const MAX_SPANS_PER_CALL = 500;

/** A span as it is sent to `muon.trace`: without the details of how its node was selected, its payload and its account. */
export type SentSpan = Omit<Span, "attempts" | "decision" | "payload" | "account">;
