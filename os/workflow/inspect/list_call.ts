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
import type { RunState, RunStatus } from "../flow.ts";
import { WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import type { WorkflowScheduler } from "../workflow.ts";

/** Which runs `list` and `count` find. A run must match all options. */
export interface RunQuery {
  /** Only runs whose `status` has this state, or one of these states. @default {all states} */
  readonly state?: RunState | readonly RunState[] | undefined;
  /** Only runs whose ids begin with this text. @default {all ids} */
  readonly prefix?: string | undefined;
  /**
   * With `perAccount`: the account whose runs are found. No scope is checked, so do not take it from a request.
   *
   * @default {the account of the context}
   */
  readonly account?: string | undefined;
  /** With `perAccount`: whether the runs of all accounts are found. @default {false} */
  readonly allAccounts?: boolean | undefined;
  /**
   * The size of a page of `list`, up to 500, or the number at which `count` stops.
   *
   * @default {50 runs on a page, and a count without a limit}
   */
  readonly limit?: number | undefined;
}

/** A page of runs. */
export interface RunList {
  /**
   * The runs, the latest start first. They lack `reason`, which may quote any error of a step, and `view`. Only with
   * `allAccounts`, they name their `account`.
   */
  readonly runs: readonly (Omit<RunStatus, "reason" | "view"> & { readonly account?: string })[];
  /** The option `after` for the next page. It is safe in a URL. @default {this page is the last} */
  readonly next?: string;
}

/** Finds the runs of a workflow that this process serves. The workflow's interceptors do not run. */
export interface RunFinder {
  /**
   * Returns a page of runs, the latest start first. Each page is full, except the last. So if few runs match, the
   * search passes all others, and its time grows with their number. It ends when the context's `signal` is aborted.
   *
   * @param query `after` is the `next` of the previous page.
   * @throws {MuonError} `failed_precondition`, if this process does not serve the workflow. `unauthenticated`, if the
   *   workflow has `perAccount`, and neither the context nor the query has an account. `invalid_argument`, if the value
   *   of an option is invalid.
   */
  list(query?: RunQuery & { readonly after?: string | undefined }): Promise<RunList>;
  /**
   * Returns the exact number of runs, or `limit` if at least that many match. It reads each run that it counts.
   *
   * @throws {MuonError} The errors of {@link RunFinder.list}.
   */
  count(query?: RunQuery): Promise<number>;
}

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
