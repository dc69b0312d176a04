/**
 * What a node reports about itself, through its `Debug` endpoints and `/readyz`.
 *
 * @module
 */

import { trafficWithGateways } from "../mesh/gateway_traffic.ts";
import type { DebugInfo, RecentStats } from "../server/debug.ts";
import { openRowsOf } from "../server/edition_rows.ts";
import { type OpsOptions, unready } from "../server/ops.ts";
import type { ServiceEntry } from "../server/table.ts";
import { Records } from "./debug_records.ts";
import { addressCheck } from "./own_records.ts";
import type { ServiceParts } from "./service_parts.ts";
import { jobWork } from "./shared_work.ts";

/** Returns the source of the `Debug` endpoints. Its functions read the parts of the service, which need not exist yet. */
export function debugInfoOf(parts: ServiceParts): DebugInfo {
  const { how, mesh, components: { log, recorder } } = parts;
  const { system, options, handled } = how;
  const { clock } = system;
  return {
    node: parts.id,
    started: clock.wall(),
    now: () => clock.wall(),
    health: how.health,
    // Any caller may ask, so it shows no more than `/readyz`.
    failing: () =>
      unready(options.ops === false ? { ...readinessOf(parts), checks: {} } : readinessOf(parts)),
    unready: () => parts.readiness.failing,
    isReady: async () => await parts.readiness.probe() && deafnessOf(parts).length === 0,
    work: (service) => workOf(parts, service),
    routes: () => parts.ports.appRoutes,
    interceptors: options.interceptors,
    editionRows: (service) => openRowsOf(service, handled, options),
    deaf: () => parts.subscriptions.deaf,
    warnings: () => parts.subscriptions.warnings,
    stalled: () => parts.backlog.stalled,
    memory: () => system.platform.memory?.(),
    cpuTime: () => system.platform.cpuTime?.(),
    registryAway: () => registryAway(parts),
    unregistered: () => parts.own.registration?.mayHaveExpired === true,
    traffic: () => ({
      ...how.routes.length > 0 ? trafficWithGateways(mesh) : mesh.traffic,
      handled: parts.subscriptions.stats.map((stats) => stats.row),
    }),
    site: (service) => service === parts.server.services[0] ? parts.ports.siteStats?.report() : undefined,
    recent: (service) => recentStatsOf(parts, service),
    ...(recorder === undefined ? {} : {
      records: new Records({
        system,
        log,
        recorder,
        mesh,
        address: () => parts.ports.recordAddress,
        backlog: () => parts.backlog.own(),
        uses: options.uses ?? [],
        checkTimeout: options.checkTimeout,
      }),
    }),
  };
}

function recentStatsOf(parts: ServiceParts, { definition: { name }, endpoints }: ServiceEntry): RecentStats {
  const now = parts.how.system.clock.now();
  const unsharedFiles = [...parts.components.unsharedFiles?.used ?? []];
  return {
    calls: [...endpoints].flatMap(([endpoint, { stats, internal }]) => {
      const totals = internal ? undefined : stats.recent.totals(now);
      return totals === undefined ? [] : [{ endpoint, ...totals }];
    }).sort((a, b) => b.errors - a.errors),
    events: parts.subscriptions.stats.flatMap(({ labels: { service, topic }, recent }) => {
      const totals = service === name ? recent.totals(now) : undefined;
      return totals === undefined ? [] : [{ topic, ...totals }];
    }),
    jobs: parts.jobStats.flatMap((job) =>
      job.labels.service === name ? [{ method: job.labels.method, name: job.name, ...job.last }] : []
    ),
    ignoredConfigs: parts.mesh.resources.ignoredChanges.flatMap(({ config, count }) =>
      count > 0 ? [config] : []
    ),
    ...unsharedFiles.length > 0 && { unsharedFiles },
  };
}

/** Returns the checks that now decide whether the node is ready. */
export function readinessOf(parts: ServiceParts): Omit<OpsOptions, "metrics"> {
  const { system: { clock }, options } = parts.how;
  return {
    clock,
    debug: parts.server.debug,
    checks: {
      ...Object.fromEntries(
        deafnessOf(parts).map(([name, problem]) => [name, () => Promise.reject(new Error(problem))]),
      ),
      ...addressCheck(parts.how, () => parts.ports.address),
      ...parts.mesh.resources.checks(parts.uses),
      ...options.checks,
    },
    checkTimeout: options.checkTimeout,
  };
}

/** Whether the node is ready by the last result of its checks. It starts no check. */
export function wasReady(parts: ServiceParts): boolean {
  return parts.how.health() === "ok" && parts.readiness.failing === undefined &&
    deafnessOf(parts).length === 0;
}

/** Returns the subscriptions that keep the node from being ready, each with its problem. */
function deafnessOf(
  { how: { handled, routes }, subscriptions }: ServiceParts,
): [name: string, problem: string][] {
  // A broker that is away makes all nodes deaf at once. They must go on serving calls.
  const onlySubscribes = routes.length === 0 &&
    handled.every(({ definition }) => definition.endpoints.length === 0);
  return Object.entries(onlySubscribes ? subscriptions.deaf : {});
}

/** Returns the keys of the queues and jobs that other nodes may leave to this node. */
function workOf({ how, readiness, subscriptions }: ServiceParts, service: string): readonly string[] {
  if (how.health() !== "ok" || readiness.failing !== undefined) return [];
  const jobs = how.handled.flatMap(({ definition }) =>
    (definition.jobs ?? []).map((job) => jobWork(definition, job))
  );
  return [...subscriptions.work, ...jobs].filter((work) => work.service === service).map(({ key }) => key);
}

/** How long the registry has been unreachable, in ms. Reads and renewals may notice it at different times. */
function registryAway({ components: { registry, selector }, own }: ServiceParts): number {
  return Math.max(registry.away ?? 0, selector.away, own.registration?.away ?? 0);
}
