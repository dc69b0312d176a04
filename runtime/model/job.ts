/**
 * Jobs: methods of a service that a scheduler runs. `@Every` and `@Workflow` of `@muon/muon/os` declare them.
 *
 * @module
 */

import type { Resource } from "./context.ts";
import type { Status } from "./errors.ts";
import type { WorkflowDefinition } from "./workflow.ts";

/** One job of a service. */
export interface JobDefinition {
  /** Name of the method. */
  readonly member: string;
  /** The name under which its data is stored. @default {`member`} */
  readonly storedName?: string | undefined;
  /** Decides when it runs. It must also be in `uses` of the service. */
  readonly scheduler: Resource<Scheduler>;
  /** Describes the method if it is a workflow. */
  readonly workflow?: WorkflowDefinition;
}

/** Returns the name by which stores, other nodes and operators know a job or a workflow. */
export function storedNameOf(
  { member, storedName = member }: Pick<JobDefinition, "member" | "storedName">,
): string {
  return storedName;
}

/** Returns the workflow with a stored name, or with a method of that name. No name of a service stands for two jobs. */
export function findWorkflow(
  jobs: readonly JobDefinition[] | undefined,
  name: unknown,
): JobDefinition | undefined {
  return jobs?.find((job) =>
    job.workflow !== undefined && (job.member === name || storedNameOf(job) === name)
  );
}

/** Decides when a job runs. */
export interface Scheduler {
  /** Runs the job at its times. Resolves after `stopping` is aborted and the last run has ended. */
  schedule(job: Job): Promise<void>;
  /**
   * Runs the job once if one of its times has passed since its last run, for platforms without timers between requests.
   * Returns its next time, in ms since the epoch.
   */
  runIfDue?(job: Job): Promise<number>;
}

/** The response of `Debug.RunJob`. */
export interface JobResult {
  /** `ok`, or the status of the run's error. */
  readonly status: Status | "ok";
  /** The text of that error. @default {none} */
  readonly detail?: string | undefined;
  /** The id of the run's trace. */
  readonly trace: string;
}

/** What the scheduler of `@Every` has besides the members of a {@link Scheduler}. */
export interface RunsOnDemand {
  /** Runs the job `service/stored name` once, after a running turn. The signal ends only the wait for that turn. */
  runOnDemand?(name: string, signal: AbortSignal): Promise<JobResult>;
}

/** A job of a running service. */
export interface Job {
  /** `service/stored name`, the same on all nodes. */
  readonly name: string;
  /** Aborted when the service stops. */
  readonly stopping: AbortSignal;
  /** Whether to leave a run that is due to another node, which is ready while this node is not. @default {never} */
  isLeftToOthers?(): Promise<boolean>;
  /**
   * Calls the method, and logs and records its result. Does not wait for it after the signal is aborted.
   *
   * @param options `signal` and `deadline` of its context.
   * @returns `ok`, or the status of its error.
   */
  run(
    input: unknown,
    options: { readonly signal: AbortSignal; readonly deadline: number | undefined },
  ): Promise<string>;
}
