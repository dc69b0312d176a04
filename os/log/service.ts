/**
 * The service `muon.log`, and the resource `logs`, which queries the nodes directly or calls that service.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import type { Resource } from "../../runtime/base/model/resource.ts";
import { clientOf, defineService, untilCanceled, untilStopped, usesService } from "../shared/service.ts";
import type { LogBatch, LogQuery, Logs } from "./log.ts";
import { LOG_QUERY, NodeLogs } from "./nodes.ts";

/** The methods of the service `muon.log`. */
export interface LogMethods {
  /** As {@link Logs.read}. */
  read(query: LogQuery, ctx: Context): AsyncIterable<LogBatch>;
}

const directLogs: Resource<Logs> = { name: "logs", open: (context) => new NodeLogs(context) };

/** Definition of the service `muon.log`. */
export const logDefinition: ServiceDefinition<LogMethods> = defineService<LogMethods>("muon.log", {
  endpoints: { read: { kind: "server", input: LOG_QUERY, timeout: 30_000 } },
});

/** Implements the service `muon.log`. */
export const logService: LogMethods = {
  read: (query, ctx) => untilStopped(ctx, (signal) => ctx.use(directLogs).read(query, { signal })),
};

/**
 * The log lines of all nodes. With `MUON_OS_SERVICES=log`, the service `muon.log` reads them.
 *
 * @example
 * ```ts
 * for await (const { lines } of mesh.use(logs).read({ service: "shop", level: "warn" })) console.log(lines);
 * ```
 */
export const logs: Resource<Logs> = {
  name: "logs",
  open(context) {
    if (!usesService(context, "log")) return context.use(directLogs);
    const client = clientOf(context, logDefinition);
    return {
      read: (query = {}, { signal } = {}) => untilCanceled(signal, (options) => client.read(query, options)),
    };
  },
};
