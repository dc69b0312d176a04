/**
 * The service `muon.trace`, and the resource `traces`, which asks the nodes itself or calls that service.
 *
 * @module
 */

import type { Context } from "../../runtime/model/context.ts";
import type { ServiceDefinition } from "../../runtime/model/definition.ts";
import type { Resource } from "../../runtime/model/resource.ts";
import { clientOf, defineService, usesService } from "../service/service.ts";
import { NodeTraces, TRACE_KEY, TRACE_QUERY } from "./nodes.ts";
import type { FoundTraces, Trace, TraceQuery, Traces } from "./trace.ts";

/** The methods of the service `muon.trace`. */
export interface TraceMethods {
  /** As {@link Traces.read}. */
  read(input: { readonly id: string }, ctx: Context): Promise<Trace>;
  /** As {@link Traces.search}. */
  search(query: TraceQuery, ctx: Context): Promise<FoundTraces>;
}

const embedded: Resource<Traces> = { name: "traces", open: (context) => new NodeTraces(context) };

/** Definition of the service `muon.trace`. */
export const traceDefinition: ServiceDefinition<TraceMethods> = defineService<TraceMethods>("muon.trace", {
  endpoints: { read: { input: TRACE_KEY, timeout: 30_000 }, search: { input: TRACE_QUERY, timeout: 30_000 } },
});

/** Implements the service `muon.trace`. */
export const traceService: TraceMethods = {
  read: ({ id }, ctx) => ctx.use(embedded).read(id, ctx),
  search: (query, ctx) => ctx.use(embedded).search(query, ctx),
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
    if (!usesService(context, "trace")) return context.use(embedded);
    const client = clientOf(context, traceDefinition);
    return {
      read: (id, { signal } = {}) => client.read({ id }, { signal }),
      search: (query = {}, { signal } = {}) => client.search(query, { signal }),
    };
  },
};
