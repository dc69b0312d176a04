/**
 * The metrics of workflows. Only a process with a workflow loads this module.
 *
 * @module
 */

import type { MeshCore } from "../../mesh/mesh_core.ts";
import type { ServiceDefinition } from "../../base/model/definition.ts";
import { storedNameOf } from "../../base/model/job.ts";
import { type WorkflowBacklog, type WorkflowInspector, workflowsIn } from "../../server/workflows.ts";
import type { Clock } from "../../base/system/clock.ts";
import { counter, gauge, type Labels } from "../../base/util/metrics_text.ts";
import { CachedCount } from "./backlog.ts";

/** The values from which the metrics of one workflow are written. */
interface WorkflowSample {
  readonly labels: Labels;
  readonly ended: WorkflowInspector["ended"];
  readonly backlog: WorkflowBacklog | undefined;
}

/** Creates a function that returns the metrics of the workflows within a second, even if a store is unreachable. */
export async function workflowMetrics(
  services: readonly ServiceDefinition[],
  mesh: MeshCore,
  clock: Clock,
): Promise<() => Promise<string>> {
  const workflows = await Promise.all(
    services.flatMap(({ name: service, jobs }) =>
      workflowsIn(jobs).map(async (job) => {
        const { ended, backlog } = await job.workflow.inspect(mesh, service);
        return {
          labels: { service, workflow: storedNameOf(job) },
          ended,
          count: new CachedCount(clock, backlog),
        };
      })
    ),
  );
  return async () =>
    formatMetrics(
      await Promise.all(workflows.map(async ({ count, ...row }) => ({ ...row, backlog: await count.get() }))),
    );
}

function formatMetrics(rows: readonly WorkflowSample[]): string {
  const labeledBacklogs = rows.flatMap(({ labels, backlog }) =>
    backlog === undefined ? [] : [{ labels, ...backlog }]
  );
  return [
    counter(
      { name: "muon_workflow_runs_total", help: "Runs that this node has ended, by result." },
      rows.flatMap(({ labels, ended }) =>
        [...ended].map(([result, value]) => ({ labels: { ...labels, result }, value }))
      ),
    ),
    gauge(
      { name: "muon_workflow_blocked_runs", help: "Blocked runs in the store, up to 1000." },
      labeledBacklogs.map(({ labels, blocked }) => ({ labels, value: blocked })),
    ),
    gauge(
      {
        name: "muon_workflow_oldest_due_run_age_seconds",
        help: "For how long the oldest due run has waited for a node.",
      },
      labeledBacklogs.map(({ labels, overdue }) => ({ labels, value: overdue / 1_000 })),
    ),
    gauge(
      { name: "muon_workflow_paused", help: "1 if a pause holds back runs that are due." },
      labeledBacklogs.map(({ labels, isHeld = false }) => ({ labels, value: Number(isHeld) })),
    ),
    gauge(
      { name: "muon_workflow_store_readable", help: "1 if the runs in the store could be counted." },
      rows.map(({ labels, backlog }) => ({ labels, value: Number(backlog !== undefined) })),
    ),
  ].join("");
}
