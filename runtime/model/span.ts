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
  /** Its side. A call has two spans: `client` where it was made, and `server` where it was handled. */
  readonly kind: SpanKind;
  /** Id of the trace. */
  readonly trace: string;
  /** Id of the span. Missing if the trace is not sampled: the call was recorded because it failed or was slow. */
  readonly id?: string;
  /** Id of the span that made this call or event. The first span of a trace has one that was never recorded. */
  readonly parent?: string;
  /** Service that was called. For an event: the service that published or handled it, empty if it was none. */
  readonly service: string;
  /** Endpoint, or the topic of an event. */
  readonly endpoint: string;
  /** Set if a handler used a store: `service` is then the kind of store, and `endpoint` the operation. */
  readonly store?: true;
  /** Service whose handler made the call. */
  readonly from?: string;
  /** Caller's address, for a call that was handled. */
  readonly peer?: string;
  /** When it began, in ms since the epoch. */
  readonly start: number;
  /** How long it took, in ms; a stream until its end. */
  readonly ms: number;
  /** `ok`, or the status of its error. */
  readonly status: Status | "ok";
  /** Text of its error. */
  readonly detail?: string;
  /** Id of the node that was called. */
  readonly node?: string;
  /** Earlier attempts that failed. */
  readonly attempts?: readonly Attempt[];
  /** How the node was picked. */
  readonly decision?: Decision;
  /** Input and output of a handler, if the process records them and the reader asks for them. */
  readonly payload?: Readonly<Record<"input" | "output", RecordedValues>>;
  /** Id of the account that a guard has found. It is there under the same conditions as the payload. */
  readonly account?: string;
}

/** An HTTP request to a site. Its query, its headers and its body are never recorded. */
export interface RecordedRequest {
  /** Tells it apart from all other requests. */
  readonly id: string;
  /** When it arrived, in ms since the epoch. */
  readonly start: number;
  /** Time until its response began, in ms. */
  readonly ms: number;
  /** Its HTTP method. */
  readonly verb: string;
  /** Its path. */
  readonly path: string;
  /** HTTP status of its response. */
  readonly status: number;
  /** The service that it was for. @default {it has reached no method} */
  readonly service?: string | undefined;
  /** The method of that service, as on a typed client. */
  readonly member?: string | undefined;
  /** Who has sent it, as far as the gateway knows. @default {not known} */
  readonly account?: string | undefined;
  /** Id of the trace of its call. @default {not known} */
  readonly trace?: string | undefined;
}

/** The variable with which `muon dev` makes its processes record inputs and outputs. */
export const TRACE_PAYLOADS = "MUON_TRACE_PAYLOADS";

/** An input or output, with its credentials redacted. */
export interface RecordedValues {
  /** JSON; a line for each item of a stream. Empty if there was no value. */
  readonly text: string;
  /** Whether a part is missing, because it was too large or was bytes. */
  readonly isCut: boolean;
}

/** Decodes the inputs of a call, and encodes its outputs. */
export interface ValueCodec {
  /** Decodes an input. */
  decode(bytes: Uint8Array): unknown;
  /** Encodes an output. */
  encode(value: unknown): Uint8Array;
}

/** A codec that notes the values of one call. */
export interface PayloadTap extends ValueCodec {
  /** Keeps the values, also later ones, as the payload of a span. */
  keepFor(span: OpenSpan): void;
}

/** Records inputs and outputs. */
export interface PayloadRecorder {
  /** Wraps the codec of a call. */
  tap(codec: ValueCodec, endpoint: string): PayloadTap;
  /** Adds a value that passes no such codec to the payload of a span. */
  add(span: OpenSpan, side: "input" | "output", value: unknown): void;
  /** Notes the account of a call. */
  addAccount(span: OpenSpan, id: string): void;
}

/** What only OpenTelemetry gets of a span. */
export interface OverGrpc {
  /** Set for a call over gRPC, with the edition: gRPC's name of the method, and the `host:port` that the caller has named. */
  readonly grpc?: { readonly method: string; readonly address?: string };
}

/** What is known of a span when it begins. */
export type SpanStart = Pick<Span, "kind" | "service" | "endpoint" | "from" | "peer" | "store"> & OverGrpc & {
  /** Whether it begins in the async context of an HTTP request, which may have a span in OpenTelemetry. @default {false} */
  readonly isInRequest?: boolean;
};

/** What is known of a span when it ends. */
export type SpanEnd = Partial<Pick<Span, "status" | "detail" | "node" | "attempts" | "decision">> & OverGrpc;

/** A span that has not ended. */
export interface OpenSpan {
  /** The `traceparent` of everything that is called or published within the span. */
  readonly traceparent: string;
  /** What else a call or event must carry to continue the trace, such as B3's headers. @default {nothing} */
  readonly propagated?: Readonly<Record<string, string>> | undefined;
  /** The keys of the call's metadata that a tracer has read, and whose values it may give to the handler. @default {none} */
  readonly extracted?: readonly string[];
  /**
   * Runs a handler within the span, so that other instrumentation adds its spans below. @default {nothing else records
   * spans}
   */
  within?<T>(work: () => T): T;
  /** Opens a span below this one. */
  child?(start: SpanStart): OpenSpan;
  /**
   * Ends it; `status` is `ok` unless given. Only the first end counts.
   *
   * @param thrown What the handler has thrown. Only OpenTelemetry gets its stack.
   */
  end(how?: SpanEnd, thrown?: unknown): void;
}

/** Returns the metadata of a call or event that is made within a span. Its own `baggage` wins. */
export function withinSpan(metadata: Metadata, { traceparent, propagated }: OpenSpan): Metadata {
  const baggage = metadata.get("baggage");
  const all = propagated === undefined
    ? metadata
    : withoutOldB3(metadata, propagated).with(propagated).with(baggage ? { baggage } : {});
  return all.has(TRACEPARENT) ? all.with({ [TRACEPARENT]: traceparent }) : all.traced({ traceparent });
}

/** B3 has two forms. What came in the other one, as through a gateway, would name a wrong parent, and could win. */
function withoutOldB3(metadata: Metadata, propagated: Readonly<Record<string, string>>): Metadata {
  if (!("b3" in propagated || "x-b3-traceid" in propagated)) return metadata;
  return [...metadata].reduce(
    (rest, [key]) => /^(?:b3$|x-b3-)/.test(key) ? rest.without(key) : rest,
    metadata,
  );
}

/** Records spans. */
export interface SpanRecorder {
  /** Calls that take longer are kept even if their trace is not sampled, in ms. */
  readonly slow: number;
  /** Records inputs and outputs. @default {they are not recorded} */
  readonly payloads?: PayloadRecorder | undefined;
  /**
   * Whether a call or event gets a span. With OpenTelemetry each does, as its sampler is asked when the span opens.
   *
   * @param sampled Whether its trace is sampled so far. @default {the trace begins now}
   */
  samples(sampled?: boolean): boolean;
  /**
   * Opens a span.
   *
   * @param traceparent That of the caller, which must be valid; `undefined`: the trace begins here.
   * @param metadata May have more of the trace: `tracestate`, `baggage`, or the headers of another format.
   */
  open(start: SpanStart, traceparent: string | undefined, metadata?: Metadata): OpenSpan;
  /** Records a call that failed or was slow, if its trace is not sampled. A sampled one has a span already. */
  keep(call: SpanStart & SpanEnd & { readonly ms: number }, traceparent: string | undefined): void;
}

/** A log line. */
export interface RecordedLine {
  /** When it was written: ISO 8601, in UTC. */
  readonly time: string;
  /** Severity. */
  readonly level: "debug" | "info" | "warn" | "error";
  /** Message. */
  readonly message: string;
  /** Its fields: `service`, `trace` and others. Secrets are redacted. */
  readonly [field: string]: unknown;
}

/** Input of `Debug.Recent`. */
export interface RecentRequest {
  /** What to return. @default {all three} */
  readonly what?: readonly ("calls" | "spans" | "lines")[];
  /** Only what belongs to the trace with this id. @default {all traces} */
  readonly trace?: string;
  /** How many of each kind to return of what was recorded before. @default {all} */
  readonly latest?: number;
  /** Whether the stream continues with what happens from now on. @default {false: it ends} */
  readonly follow?: boolean;
  /** How long a stream that continues collects before each item, in ms. @default {100} */
  readonly interval?: number;
  /** Whether `spans` have their {@link Span.payload}, and items their {@link Recent.requests}. @default {false} */
  readonly payloads?: boolean;
}

/** Input of `Debug.Explain`: a call that the node could make. */
export interface ExplainRequest {
  /** Service to call. */
  readonly service: string;
  /** Endpoint to call: `Greeter.Hello`. */
  readonly endpoint: string;
}

/** One item of the stream that `Debug.Recent` returns: what is new since the item before it, the oldest first. */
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
