/**
 * What a node needs to describe, inspect and replay the workflows that it serves. `@Workflow` of `@muon/muon/os` declares them.
 *
 * @module
 */

import type { Context } from "../base/model/context.ts";
import type { ServiceDefinition } from "../base/model/definition.ts";
import { type JobDefinition, storedNameOf } from "../base/model/job.ts";
import type { AnySchema } from "../base/schema/schema.ts";
import type { RunInContext } from "../base/system/platform.ts";

/** The method of a workflow, bound to its service. */
export type WorkflowMethod = (input: unknown, flow: never) => unknown;

/** The user's code of a workflow. */
export interface WorkflowCode {
  /** The service that has the workflow. */
  readonly service: ServiceDefinition;
  /** The workflow's method. */
  readonly method: WorkflowMethod;
  /** Runs a function in the scope of the service's option `withScope`. */
  readonly inScope?: RunInContext | undefined;
}

/** The journal of a run as JSON. */
export interface ExportedJournal {
  /** The version of the stored format. */
  readonly format: number;
  /** Name of the service. */
  readonly service: string;
  /** The stored name of the workflow. */
  readonly workflow: string;
  /** Id of the run. */
  readonly id: string;
  /** The `version` that the workflow had when the run started. */
  readonly version: number;
  /** When a node first worked on the run, in ms since the epoch. @default {at its start} */
  readonly begun?: number | undefined;
  /** What the method has last passed to `flow.show`, as CBOR in base64. @default {nothing} */
  readonly view?: string | undefined;
  /** The entries of the journal, in order. Each `value` is CBOR in base64. */
  readonly facts: readonly {
    readonly kind: string;
    readonly time: number;
    readonly value?: string | undefined;
  }[];
}

/** The workflow runs in the store that are not making progress. */
export interface WorkflowBacklog {
  /** Number of blocked runs, up to 1,000. */
  readonly blocked: number;
  /** For how long the oldest due run has waited for a node, in ms. The time of a pause does not count. */
  readonly overdue: number;
  /** Whether a pause holds back runs that are due. @default {false} */
  readonly isHeld?: true;
}

/** The interface through which operators and metrics inspect a workflow on one node. It checks no permissions. */
export interface WorkflowInspector {
  /** Number of runs that this node has ended, by their last state. */
  readonly ended: ReadonlyMap<string, number>;
  /** Reads the blocked and overdue runs from the store. */
  backlog(): Promise<WorkflowBacklog>;
  /** Yields the messages of the response to an operator's request. */
  respond(request: unknown): AsyncIterable<unknown>;
}

/**
 * The action of `Debug.Workflows` with which a node asks another node to read a run record again. The action changes
 * and reveals nothing, so the caller need not prove that it is the user who runs the node. Nodes on different hosts
 * could not prove that to each other. Without an id, the action asks whether the node obeys a pause.
 */
export const REREAD = "reread";

/**
 * The action of `Debug.Workflows` with which a child in another service wakes its parent. It needs no proof either,
 * because the parent then asks the child's service for the result.
 */
export const CHILD_ENDED = "childEnded";

/** What the job of a workflow has beyond other jobs. */
export interface WorkflowDefinition {
  /** The version that new runs get. */
  readonly version: number;
  /** Schema of the input. */
  readonly input: AnySchema | undefined;
  /** Schema of the output. @default {none} */
  readonly output?: AnySchema | undefined;
  /** Schemas of the signals, by name. */
  readonly signals: Readonly<Record<string, AnySchema>>;
  /** Whether each run belongs to an account. @default {not stated: only the services of the mesh reach the runs} */
  readonly perAccount?: boolean | undefined;
  /**
   * Returns the inspector for this workflow in the named service of a process.
   *
   * @param code Lets the inspector try a replay where no worker runs, as in a request on the edge.
   */
  inspect(process: Pick<Context, "use">, service: string, code?: WorkflowCode): Promise<WorkflowInspector>;
  /**
   * Replays a journal without running any step. Returns the names of the tasks that would come next, and rejects if the
   * run would be blocked.
   */
  replay(
    journal: ExportedJournal,
    how: { readonly method: WorkflowMethod; readonly nextTurn: () => Promise<void> },
  ): Promise<readonly string[]>;
}

/** A job whose method is a workflow. */
export interface WorkflowJob extends JobDefinition {
  /** Describes the workflow. */
  readonly workflow: WorkflowDefinition;
}

/** Whether the method of a job is a workflow. */
export function isWorkflow(job: JobDefinition): job is WorkflowJob {
  return "workflow" in job;
}

/** Returns the jobs that are workflows. */
export function workflowsIn(jobs: readonly JobDefinition[] = []): readonly WorkflowJob[] {
  return jobs.filter(isWorkflow);
}

/** Returns the workflow whose stored name or method name is `name`. Within a service, no name refers to two jobs. */
export function findWorkflow(
  jobs: readonly JobDefinition[] | undefined,
  name: unknown,
): WorkflowJob | undefined {
  return workflowsIn(jobs).find((job) => job.member === name || storedNameOf(job) === name);
}
