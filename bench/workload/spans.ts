/**
 * Importing this module registers OpenTelemetry as its SDK for Node does: with a context manager and a processor that
 * makes batches. Every span is sampled. The exporter only counts, because sending costs the same with any library.
 *
 * @module
 */
import process from "node:process";
import { context, propagation, ROOT_CONTEXT, SpanKind, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { ExportResultCode, W3CTraceContextPropagator } from "@opentelemetry/core";
import { BatchSpanProcessor, type ReadableSpan, TracerProvider } from "@opentelemetry/sdk-trace";
import type { Call } from "./ends.ts";

/** How many spans may wait for the exporter. It is the processor's default. */
const QUEUE = 2_048;

let ended = 0;
let exported = 0;

/** Ends the process before a span is dropped, because a library would then do less work than the others. */
class LosslessProcessor extends BatchSpanProcessor {
  override onEnd(span: ReadableSpan): void {
    if (++ended - exported > QUEUE) {
      console.error("OpenTelemetry's queue is full, so it would drop spans");
      process.exit(1);
    }
    super.onEnd(span);
  }
}

const processor = new LosslessProcessor({
  maxQueueSize: QUEUE,
  exporter: {
    export(spans, done) {
      exported += spans.length;
      done({ code: ExportResultCode.SUCCESS });
    },
    shutdown: () => Promise.resolve(),
  },
});
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [processor] }));
propagation.setGlobalPropagator(new W3CTraceContextPropagator());

const tracer = trace.getTracer("bench");
const NAME = "bench.shop/call";
const attributes = { "rpc.system.name": "peer", "rpc.method": NAME, "server.address": "127.0.0.1" };

/** Throws if this process has recorded no span, because its figure would then not include tracing. */
export function expectSpans(): void {
  if (ended === 0) throw new Error("OpenTelemetry has received no span");
}

/** Gives each call of a peer's client a span, and sends the trace's headers. */
export function withClientSpan(call: Call): Call {
  return async (input) => {
    const span = tracer.startSpan(NAME, { kind: SpanKind.CLIENT, attributes });
    const headers = {};
    propagation.inject(trace.setSpan(context.active(), span), headers);
    try {
      return await call(input, headers);
    } finally {
      span.end();
    }
  };
}

/** Runs each call of a peer's handler in a span below the client's. */
export function withServerSpan(handle: Call): Call {
  return async (input, headers) => {
    const parent = propagation.extract(ROOT_CONTEXT, headers);
    const span = tracer.startSpan(NAME, { kind: SpanKind.SERVER, attributes }, parent);
    try {
      return await context.with(trace.setSpan(parent, span), () => handle(input, headers));
    } finally {
      span.end();
    }
  };
}
