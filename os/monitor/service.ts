/**
 * The service `muon.monitor`, and the resource `monitor`, which checks the nodes itself or calls that service.
 *
 * @module
 */

import type { Context, Topic } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import type { Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import type { Routes } from "../../runtime/service/routes.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { isHostPort } from "../../runtime/base/system/host_port.ts";
import { processOf, type RegisteredNode } from "../shared/registered_nodes.ts";
import { ANY_TEXT, fields, numberIn, oneOf, optional, STRING_MAP, TEXT } from "../shared/fields.ts";
import {
  backgroundResource,
  clientOf,
  defineService,
  untilCanceled,
  untilStopped,
  usesService,
} from "../shared/service.ts";
import type { Monitor, NodeChange, NodeStats, ServiceHealth } from "./monitor.ts";
import { NodeMonitor } from "./nodes.ts";

/** A process to scrape, in the format of Prometheus' `http_sd_configs`. */
export interface ScrapeTarget {
  /** A list with the process's `host:port`. */
  readonly targets: readonly string[];
  /** The process's URL scheme, and labels for Prometheus' relabeling. */
  readonly labels: Readonly<Record<string, string>>;
}

/** The methods of the service `muon.monitor`. */
export interface MonitorMethods {
  /** As {@link Monitor.services}. */
  services(input: void, ctx: Context): Promise<{ readonly services: readonly ServiceHealth[] }>;
  /** As {@link Monitor.status}. */
  status(input: { readonly service: string }, ctx: Context): Promise<ServiceHealth>;
  /** As {@link Monitor.check}. */
  healthChecks(input: { readonly service: string }, ctx: Context): Promise<ServiceHealth>;
  /** As {@link Monitor.stats}. */
  stats(input: { readonly service: string }, ctx: Context): Promise<{ readonly nodes: readonly NodeStats[] }>;
  /** As {@link Monitor.watch}. */
  watch(input: { readonly service?: string }, ctx: Context): AsyncIterable<NodeChange>;
  /** Lists each muon process once, for Prometheus: `GET /sd`. */
  targets(input: void, ctx: Context): Promise<readonly ScrapeTarget[]>;
}

/** The delay before the service tries again to read the registry, or to publish a change, in ms. */
const RETRY_DELAY = 1_000;
const STATE_FIELD = oneOf(["up", "not ready", "silent", "gone", "unknown"]);

/**
 * The topic to which the service `muon.monitor` publishes each change of a node's health. The key of each event is the
 * node's id.
 */
export const nodeChanged: Topic<StandardSchemaV1<NodeChange>> = {
  name: "muon.monitor.changed",
  schema: fields<NodeChange>({
    service: ANY_TEXT,
    node: ANY_TEXT,
    version: ANY_TEXT,
    address: ANY_TEXT,
    state: STATE_FIELD,
    previous: STATE_FIELD,
    since: numberIn(0),
    failing: STRING_MAP,
  }),
};

const localMonitor: Resource<NodeMonitor> = { name: "monitor", open: (context) => new NodeMonitor(context) };

/** Publishes each change of a node's health. After a failure, starts over with the current state of all nodes. */
async function publishChanges(
  { caller, log, system, use }: ResourceContext,
  signal: AbortSignal,
): Promise<void> {
  for (let hasFailed = false; !signal.aborted;) {
    try {
      for await (const change of use(localMonitor).watch({ signal })) {
        await caller.publish(nodeChanged, change, { key: change.node, signal });
        hasFailed = false;
      }
    } catch (error) {
      if (!hasFailed && !signal.aborted) {
        log.warn("the monitor cannot publish changes, and keeps trying", { error });
      }
      hasFailed = true;
    }
    await sleep(system.clock, RETRY_DELAY, { signal, background: true }).catch(() => {});
  }
}

const perServiceEndpoint = { input: fields({ service: TEXT }), timeout: 30_000 };

/** Definition of the service `muon.monitor`. */
export const monitorDefinition: ServiceDefinition<MonitorMethods> = defineService<MonitorMethods>(
  "muon.monitor",
  {
    uses: [backgroundResource("monitor", publishChanges)],
    endpoints: {
      services: { timeout: 30_000 },
      status: perServiceEndpoint,
      healthChecks: perServiceEndpoint,
      stats: perServiceEndpoint,
      watch: { kind: "server", input: fields({ service: optional(TEXT) }), timeout: Infinity },
      targets: {},
    },
  },
);

/** Implements the service `muon.monitor`. */
export const monitorService: MonitorMethods = {
  services: async (_, ctx) => ({ services: await ctx.use(localMonitor).services() }),
  status: ({ service }, ctx) => ctx.use(localMonitor).status(service),
  healthChecks: ({ service }, ctx) => ctx.use(localMonitor).check(service),
  stats: async ({ service }, ctx) => ({ nodes: await ctx.use(localMonitor).stats(service) }),
  watch: ({ service }, ctx) =>
    untilStopped(ctx, (signal) => ctx.use(localMonitor).watch({ service, signal })),
  targets: async (_, ctx) => targetsOf(await ctx.use(localMonitor).places()),
};

/**
 * Serves `GET /sd`, for Prometheus' service discovery. This is not declared as an `http` route of the method, because
 * gateways would publish such a route.
 */
export const monitorRoutes: Routes = (app) =>
  void app.get("/sd", (c) => c.redirect("/muon.monitor.Monitor/Targets?encoding=json&message=%7B%7D", 307));

/**
 * Returns one scrape target for each process. `/metrics` covers all services of a process, so a second target would
 * count each call twice.
 */
function targetsOf(registeredNodes: readonly RegisteredNode[]): readonly ScrapeTarget[] {
  const nodesToScrape = registeredNodes.filter(({ node }) =>
    node.metadata.server === "muon" && isHostPort(node.address)
  );
  return Array.from(Map.groupBy(nodesToScrape, ({ node }) => node.address), ([address, nodesAtAddress]) => ({
    targets: [address],
    labels: {
      __scheme__: nodesAtAddress[0]!.node.metadata.secure === "true" ? "https" : "http",
      __meta_muon_process: processOf(nodesAtAddress[0]!),
      __meta_muon_services: nodesAtAddress.map(({ record }) => record.name).sort().join(),
    },
  }));
}

/**
 * The health of all nodes. With `MUON_OS_SERVICES=monitor`, the service `muon.monitor` checks them.
 *
 * @example
 * ```ts
 * for await (const { node, state } of mesh.use(monitor).watch({ service: "shop" })) console.log(node, state);
 * ```
 */
export const monitor: Resource<Monitor> = {
  name: "monitor",
  open(context) {
    if (!usesService(context, "monitor")) return context.use(localMonitor);
    const client = clientOf(context, monitorDefinition);
    return {
      services: async () => (await client.services()).services,
      status: (service) => client.status({ service }),
      check: (service) => client.healthChecks({ service }),
      stats: async (service) => (await client.stats({ service })).nodes,
      watch: ({ service, signal } = {}) =>
        untilCanceled(signal, (options) => client.watch({ service }, options)),
    };
  },
};
