/**
 * Jobs: methods of a service that a scheduler runs. `@Every` and `@Workflow` of `@muon/muon/os` declare them.
 *
 * @module
 */

import type { Resource } from "./context.ts";
import type { Status } from "./errors.ts";

/** One job of a service. */
export interface JobDefinition {
  /** Name of the method. */
  readonly member: string;
  /** The name under which the job's data is stored. @default {`member`} */
  readonly storedName?: string | undefined;
  /** The scheduler that decides when the job runs. This resource must also be listed in `uses` of the service. */
  readonly scheduler: Resource<Scheduler>;
}

/** Returns the name by which stores, other nodes and operators know a job or a workflow. */
export function storedNameOf(
  { member, storedName = member }: Pick<JobDefinition, "member" | "storedName">,
): string {
  return storedName;
}

/** Decides when a job runs. */
export interface Scheduler {
  /** Runs the job at its scheduled times. Resolves after `stopping` is aborted and the last run has ended. */
  schedule(job: Job): Promise<void>;
  /**
   * Runs the job once if a scheduled time has passed since its last run. This is for platforms without timers between
   * requests. Returns the next scheduled time, in ms since the epoch.
   */
  runIfDue?(job: Job): Promise<number>;
}

/** The response of `Debug.RunJob`. */
export interface JobResult {
  /** `ok`, or the status of the run's error. */
  readonly status: Status | "ok";
  /** The message of the run's error. @default {none} */
  readonly detail?: string | undefined;
  /** The id of the run's trace. */
  readonly trace: string;
}

/** A method that the scheduler of `@Every` has in addition to the members of {@link Scheduler}. */
export interface RunsOnDemand {
  /**
   * Runs a job once, after any run in progress has ended. `name` is `service/stored name`. The signal cancels only the
   * wait for the run in progress.
   */
  runOnDemand?(name: string, signal: AbortSignal): Promise<JobResult>;
}

/** A job of a running service. */
export interface Job {
  /** The name of the job, as `service/stored name`. It is the same on all nodes. */
  readonly name: string;
  /** Aborted when the service stops. */
  readonly stopping: AbortSignal;
  /** Whether this node should skip a due run, because it is not ready and another node is. @default {never} */
  isLeftToOthers?(): Promise<boolean>;
  /**
   * Calls the job's method, and logs and records the result. Stops waiting for the method when the signal is aborted.
   *
   * @param options The `signal` and the `deadline` of the method's context.
   * @returns `ok`, or the status of the method's error.
   */
  run(
    input: unknown,
    options: { readonly signal: AbortSignal; readonly deadline: number | undefined },
  ): Promise<string>;
}
