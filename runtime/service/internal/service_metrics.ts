/**
 * Assembles the metrics that a service serves at `/metrics`.
 *
 * @module
 */

import type { DataRisks } from "../../base/system/data_risks.ts";
import { subscriptionMetrics } from "../../events/events.ts";
import { jobMetrics, type JobStats } from "../../mesh/jobs.ts";
import { serverMetrics } from "../../server/metrics.ts";
import type { OpsOptions } from "../../server/ops.ts";
import { importApart } from "../../base/system/async_context.ts";
import type { Clock } from "../../base/system/clock.ts";
import { counter, gauge } from "../../base/util/metrics_text.ts";
import { CachedCount } from "./backlog.ts";
import type { ServiceParts } from "./service_parts.ts";
import { workflowsIn } from "../../server/workflows.ts";

/** The parts of a service that provide metrics. */
export interface ServiceMetricSources
  extends Pick<ServiceParts, "server" | "mesh" | "subscriptions" | "backlog" | "ports"> {
  /** The clock for the timeouts of slow counts, such as those of workflows. */
  readonly clock: Clock;
  /** The statistics of the runs of each job. */
  readonly jobs: readonly JobStats[];
  /** The risks of the stores and brokers. @default {none} */
  readonly dataRisks?: DataRisks | undefined;
}

/** Creates a function that returns the metrics of a service, in Prometheus' text format. */
export function serviceMetrics(
  { clock, server, mesh, subscriptions, backlog, ports, jobs, dataRisks }: ServiceMetricSources,
): OpsOptions["metrics"] {
  let readWorkflows: (() => Promise<string>) | undefined;
  const workflowMetricsText = async (): Promise<string> => {
    const services = server.services.map(({ definition }) => definition);
    if (!services.some(({ jobs }) => workflowsIn(jobs).length > 0)) return "";
    const { workflowMetrics } = await importApart(() => import("./workflow_metrics.ts"), clock);
    readWorkflows ??= await workflowMetrics(services, mesh, clock);
    return await readWorkflows();
  };
  const deadLetterCount = new CachedCount(clock, async () => await mesh.broker.deadLetters?.refreshSize?.());
  const subscriptionMetricsText = async (): Promise<string> => {
    const { deadLetters } = mesh.broker;
    if (subscriptions.stats.length > 0 && deadLetters?.refreshSize !== undefined) await deadLetterCount.get();
    return subscriptionMetrics(subscriptions.stats, deadLetters);
  };
  return async (ready) =>
    serverMetrics({ services: server.services, unknown: server.unknown, debug: server.debug, ready }) +
    counter(
      { name: "muon_site_responses_total", help: "Responses of the site and of service.app." },
      // Label the site with the name of the first service, because all services of a process share one site.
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
      {
        name: "muon_data_at_risk",
        help: "1 while a failure of a server can lose data of a store or a broker.",
      },
      Object.keys(dataRisks?.byPart ?? {}).map((part) => ({ labels: { part }, value: 1 })),
    ) +
    gauge(
      { name: "muon_config_ignored_changes", help: "Sources of a config whose last change is ignored." },
      // Merge entries with the same name, because several parts of a program may declare the same config.
      Array.from(
        Map.groupBy(mesh.resources.ignoredChanges, ({ config }) => config),
        ([config, entries]) => ({
          labels: { config },
          value: Math.max(...entries.map(({ count }) => count)),
        }),
      ),
    ) + jobMetrics(jobs) + mesh.counted +
    (await Promise.all([subscriptionMetricsText(), backlog.metrics(), workflowMetricsText()])).join("");
}
