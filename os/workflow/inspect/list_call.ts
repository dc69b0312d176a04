/**
 * Lets a service list and count the runs of its own workflows. These operations have no endpoints, so that no gateway
 * can expose them.
 *
 * @module
 */

import type { Caller, Resource } from "../../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { processOf } from "../../../runtime/mesh/process.ts";
import { findWorkflow } from "../../../runtime/server/workflows.ts";
import { WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import type { WorkflowScheduler } from "../workflow.ts";
import type { RunFinder } from "./run_query.ts";

const servedServices: Resource<() => readonly ServiceDefinition[]> = {
  name: "served services",
  open: (context) => () => processOf(context).services ?? [],
};

/**
 * Returns the finder of a workflow for a caller. The workflow's scheduler loads the search, so that the bundle of a
 * program which only calls workflows does not contain it.
 *
 * @throws {MuonError} `failed_precondition`, if the caller's process does not serve the workflow.
 */
export function findServedRuns(caller: Caller, service: string, workflow: string): Promise<RunFinder> {
  const classes = caller.use(servedServices)().filter(({ name }) => name === service);
  const job = findWorkflow(classes.flatMap(({ jobs = [] }) => jobs), workflow);
  if (job !== undefined) return (caller.use(job.scheduler) as WorkflowScheduler).finderOf(service, caller);
  const text = classes.length > 0
    ? `The service ${service} has no workflow ${workflow} in this process`
    : `Only a process that serves ${service} can list or count the runs of ${workflow}, with its context or its service. ` +
      `For other callers, give ${service} a method that returns the list`;
  throw new MuonError("failed_precondition", text, { id: WORKFLOW_ERROR_ID });
}
