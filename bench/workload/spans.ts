/**
 * Importing this module registers OpenTelemetry, which samples every span. The spans are counted and not exported,
 * because an exporter costs the same with any library.
 *
 * @module
 */
import { context, propagation, ROOT_CONTEXT, SpanKind, trace } from "@opentelemetry/api";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { TracerProvider } from "@opentelemetry/sdk-trace";
import "../../tests/support/fakes/context_manager.ts";
import type { Call } from "./ends.ts";

let ended = 0;
trace.setGlobalTracerProvider(
  new TracerProvider({
    spanProcessors: [{
      onStart() {},
      onEnd: () => void ended++,
      forceFlush: () => Promise.resolve(),
      shutdown: () => Promise.resolve(),
    }],
  }),
);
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
