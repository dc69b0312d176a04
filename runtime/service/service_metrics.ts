/**
 * Puts together what `/metrics` of a service shows.
 *
 * @module
 */

import { subscriptionMetrics } from "../events/event_stats.ts";
import { jobMetrics, type JobStats } from "../mesh/jobs.ts";
import { serverMetrics } from "../server/metrics.ts";
import type { OpsOptions } from "../server/ops.ts";
import { importApart } from "../system/async_context.ts";
import type { Clock } from "../system/clock.ts";
import { counter, gauge } from "../util/metrics_text.ts";
import { Count } from "./backlog.ts";
import type { ServiceParts } from "./service_parts.ts";

/** The parts of a service that count something. */
export interface CountingParts
  extends Pick<ServiceParts, "server" | "mesh" | "subscriptions" | "backlog" | "ports"> {
  /** Limits the wait for the counts of workflows. */
  readonly clock: Clock;
  /** Count the runs of jobs. */
  readonly jobs: readonly JobStats[];
}

/** Creates a function that returns the metrics of a service, in Prometheus' text format. */
export function serviceMetrics(
  { clock, server, mesh, subscriptions, backlog, ports, jobs }: CountingParts,
): OpsOptions["metrics"] {
  let readWorkflows: (() => Promise<string>) | undefined;
  const ofWorkflows = async (): Promise<string> => {
    const services = server.services.map(({ definition }) => definition);
    if (!services.some(({ jobs }) => jobs?.some(({ workflow }) => workflow !== undefined))) return "";
    const { workflowMetrics } = await importApart(() => import("./workflow_metrics.ts"), clock);
    readWorkflows ??= await workflowMetrics(services, mesh, clock);
    return await readWorkflows();
  };
  const letters = new Count(clock, async () => await mesh.broker.deadLetters?.refreshSize?.());
  const ofSubscriptions = async (): Promise<string> => {
    const { deadLetters } = mesh.broker;
    if (subscriptions.stats.length > 0 && deadLetters?.refreshSize !== undefined) await letters.get();
    return subscriptionMetrics(subscriptions.stats, deadLetters);
  };
  return async (ready) =>
    serverMetrics({ services: server.services, unknown: server.unknown, debug: server.debug, ready }) +
    counter(
      { name: "muon_site_responses_total", help: "Responses of the site and of service.app." },
      // The services of a process share the site, which has the name of the first service.
      Object.entries(ports.siteStats?.results ?? {}).map(([result, value]) => ({
        labels: { service: server.services[0]?.definition.name ?? "", result },
        value,
      })),
    ) +
    gauge(
      { name: "muon_subscription_up", help: "1 while a subscription can receive events." },
      subscriptions.stats.map((stats) => ({
        labels: stats.labels,
        value: Number(subscriptions.receives(stats)),
      })),
    ) +
    gauge(
      {
        name: "muon_subscription_warnings",
        help: "Things that an operator has to change for a subscription.",
      },
      subscriptions.stats.map((stats) => ({
        labels: stats.labels,
        value: subscriptions.countWarnings(stats),
      })),
    ) +
    gauge(
      { name: "muon_config_ignored_changes", help: "Sources of a config whose last change is ignored." },
      // Several parts of a program may declare the same config.
      Array.from(
        Map.groupBy(mesh.resources.ignoredChanges, ({ config }) => config),
        ([config, all]) => ({ labels: { config }, value: Math.max(...all.map(({ count }) => count)) }),
      ),
    ) + jobMetrics(jobs) + mesh.counted +
    (await Promise.all([ofSubscriptions(), backlog.metrics(), ofWorkflows()])).join("");
}
