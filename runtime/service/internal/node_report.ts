/**
 * What a node reports about itself, through its `Debug` endpoints and `/readyz`.
 *
 * @module
 */

import { trafficWithGateways } from "../../mesh/mesh_core.ts";
import type { DebugInfo, RecentStats } from "../../server/debug.ts";
import { type OpsOptions, unready } from "../../server/ops.ts";
import type { ServiceEntry } from "../../server/server.ts";
import { RestrictedDebugEndpoints } from "./debug_records.ts";
import { addressCheck } from "./own_records.ts";
import type { ServiceParts } from "./service_parts.ts";
import { jobWork } from "./shared_work.ts";

/**
 * Returns the data source of the `Debug` endpoints. Its functions read the parts of the service only when they are
 * called, so those parts need not exist yet.
 */
export function debugInfoOf(parts: ServiceParts): DebugInfo {
  const { how: runtimeOptions, mesh, components: { log, recorder } } = parts;
  const { system, options } = runtimeOptions;
  const { clock } = system;
  return {
    node: parts.id,
    started: clock.wall(),
    now: () => clock.wall(),
    health: runtimeOptions.health,
    // Show no more than `/readyz` does, because any caller may query this.
    failing: () =>
      unready(options.ops === false ? { ...readinessOf(parts), checks: {} } : readinessOf(parts)),
    unready: () => parts.readiness.failing,
    isReady: async () => await parts.readiness.probe() && blockingSubscriptionProblems(parts).length === 0,
    work: (service) => sharedWorkOf(parts, service),
    routes: () => parts.ports.appRoutes,
    interceptors: options.interceptors,
    deaf: () => parts.subscriptions.problems,
    warnings: () => parts.subscriptions.warnings,
    stalled: () => parts.backlog.stalled,
    risks: () => parts.components.dataRisks?.byPart ?? {},
    memory: () => system.platform.memory?.(),
    cpuTime: () => system.platform.cpuTime?.(),
    registryAway: () => registryOutageOf(parts),
    unregistered: () => parts.own.registration?.mayHaveExpired === true,
    traffic: () => ({
      ...runtimeOptions.routes.length > 0 ? trafficWithGateways(mesh) : mesh.traffic,
      handled: parts.subscriptions.stats.map((stats) => stats.row),
    }),
    site: (service) => service === parts.server.services[0] ? parts.ports.siteStats?.report() : undefined,
    recent: (service) => recentStatsOf(parts, service),
    ...(recorder === undefined ? {} : {
      records: new RestrictedDebugEndpoints({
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
  };
}

/** Returns the checks that currently decide whether the node is ready. */
export function readinessOf(parts: ServiceParts): Omit<OpsOptions, "metrics"> {
  const { system: { clock }, options } = parts.how;
  return {
    clock,
    debug: parts.server.debug,
    checks: {
      ...Object.fromEntries(
        [...blockingSubscriptionProblems(parts), ...Object.entries(parts.readiness.obstacles)].map((
          [name, problem],
        ) => [name, () => Promise.reject(new Error(problem))]),
      ),
      ...addressCheck(parts.how, () => parts.ports.address),
      ...parts.mesh.resources.checks(parts.uses),
      ...options.checks,
    },
    checkTimeout: options.checkTimeout,
  };
}

/** Whether the node is ready according to the last result of its checks. No check is started. */
export function wasReady(parts: ServiceParts): boolean {
  return parts.how.health() === "ok" && parts.readiness.failing === undefined &&
    blockingSubscriptionProblems(parts).length === 0;
}

/** Returns the subscriptions that keep the node from being ready, each with its problem. */
function blockingSubscriptionProblems(
  { how: { handled, routes }, subscriptions }: ServiceParts,
): [name: string, problem: string][] {
  // Failed subscriptions make a node unready only if it serves no calls and no routes. An unreachable broker affects
  // all nodes at once, and they must go on serving calls.
  const onlySubscribes = routes.length === 0 &&
    handled.every(({ definition }) => definition.endpoints.length === 0);
  return Object.entries(onlySubscribes ? subscriptions.problems : {});
}

/**
 * Returns the keys of the queues and jobs that this node can take over from other nodes. The list is empty unless this
 * node is ready.
 */
function sharedWorkOf(
  { how: runtimeOptions, readiness, subscriptions }: ServiceParts,
  service: string,
): readonly string[] {
  if (runtimeOptions.health() !== "ok" || readiness.failing !== undefined) return [];
  const jobs = runtimeOptions.handled.flatMap(({ definition }) =>
    (definition.jobs ?? []).map((job) => jobWork(definition, job))
  );
  return [...subscriptions.work, ...jobs].filter((work) => work.service === service).map(({ key }) => key);
}

/**
 * Returns how long the registry has been unreachable, in ms. It is the maximum of several values, because reads and
 * renewals may notice the outage at different times.
 */
function registryOutageOf({ components: { registry, selector }, own: ownRecords }: ServiceParts): number {
  return Math.max(registry.away ?? 0, selector.away, ownRecords.registration?.away ?? 0);
}
