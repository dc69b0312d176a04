/**
 * The service `muon.trace`, and the resource `traces`, which queries the nodes directly or calls that service.
 *
 * @module
 */

import { MAX_SPANS_PER_CALL, type SentSpan } from "../../runtime/base/model/span.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import type { Resource } from "../../runtime/base/model/resource.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import type { Recorder } from "../../runtime/tracing/recorder.ts";
import { BOOLEAN, fields, listOf, matching, numberIn, OBJECT, oneOf, optional } from "../shared/fields.ts";
import { clientOf, defineService, usesService } from "../shared/service.ts";
import { NodeTraces, TRACE_KEY, TRACE_QUERY } from "./nodes.ts";
import type { FoundTraces, Trace, TraceQuery, Traces } from "./trace.ts";

/** The methods of the service `muon.trace`. */
export interface TraceMethods {
  /** As {@link Traces.read}. */
  read(input: { readonly id: string }, ctx: Context): Promise<Trace>;
  /** As {@link Traces.search}. */
  search(query: TraceQuery, ctx: Context): Promise<FoundTraces>;
  /** Stores the spans of a service that cannot be queried for them, as if this process had recorded them. */
  record(input: { readonly spans: readonly SentSpan[] }, ctx: Context): { readonly kept: number };
}

const NAME_FIELD = matching(/^[^]{0,512}$/, "a text of at most 512 characters");
const SPAN_ID_FIELD = matching(/^[\da-f]{16}$/, "the id of a span");
const SPAN_SCHEMA = fields<SentSpan>({
  kind: oneOf(["client", "server", "producer", "consumer"]),
  trace: matching(/^([\da-f]{32})?$/, "the id of a trace"),
  id: optional(SPAN_ID_FIELD),
  parent: optional(SPAN_ID_FIELD),
  service: NAME_FIELD,
  endpoint: NAME_FIELD,
  store: optional(BOOLEAN),
  from: optional(NAME_FIELD),
  peer: optional(NAME_FIELD),
  start: numberIn(0, 8.64e15),
  ms: numberIn(0),
  status: matching(/^[a-z_]{2,32}$/, "a status"),
  detail: optional(NAME_FIELD),
  node: optional(NAME_FIELD),
});

const ownRecorder: Resource<Recorder | undefined> = {
  name: "recorder",
  open: (context) => processOf(context).recorder,
};

const directTraces: Resource<Traces> = { name: "traces", open: (context) => new NodeTraces(context) };

/** Definition of the service `muon.trace`. */
export const traceDefinition: ServiceDefinition<TraceMethods> = defineService<TraceMethods>("muon.trace", {
  endpoints: {
    read: { input: TRACE_KEY, timeout: 30_000 },
    search: { input: TRACE_QUERY, timeout: 30_000 },
    record: { input: fields({ spans: listOf(OBJECT, MAX_SPANS_PER_CALL) }), readOnly: false },
  },
});

/** Implements the service `muon.trace`. */
export const traceService: TraceMethods = {
  read: ({ id }, ctx) => ctx.use(directTraces).read(id, ctx),
  search: (query, ctx) => ctx.use(directTraces).search(query, ctx),
  record({ spans }, ctx) {
    // Skip invalid spans instead of refusing the whole input. An untrusted caller can choose the name of a failing
    // call, and that must not lose the other spans.
    const validSpans = spans.filter((span) => !("issues" in SPAN_SCHEMA["~standard"].validate(span)));
    for (const span of validSpans) ctx.use(ownRecorder)?.add(span);
    return { kept: validSpans.length };
  },
};

/**
 * The traces that the nodes have recorded. With `MUON_OS_SERVICES=trace`, the service `muon.trace` reads them.
 *
 * @example
 * ```ts
 * const { spans } = await mesh.use(traces).search({ service: "shop", failed: true });
 * const trace = await mesh.use(traces).read(spans[0].trace);
 * ```
 */
export const traces: Resource<Traces> = {
  name: "traces",
  open(context) {
    if (!usesService(context, "trace")) return context.use(directTraces);
    const client = clientOf(context, traceDefinition);
    return {
      read: (id, { signal } = {}) => client.read({ id }, { signal }),
      search: (query = {}, { signal } = {}) => client.search(query, { signal }),
    };
  },
};
