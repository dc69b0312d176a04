/**
 * What the core and the tools know of workflows. `@Workflow` of `@muon/muon/os` declares them.
 *
 * @module
 */

import type { Context } from "./context.ts";
import type { ErrorDeclarations } from "./declared_errors.ts";
import type { AnySchema } from "../schema/schema.ts";

/** The key in an endpoint's metadata that holds the stored name of the workflow which the endpoint belongs to. */
export const WORKFLOW = "muon_workflow";
/** The key in the metadata of a workflow's endpoint that holds its operation, such as `start`. */
export const WORKFLOW_OPERATION = "muon_operation";
/** The bucket of all workflows. */
export const WORKFLOW_BUCKET = "muon.flow";
/** The key in an endpoint's metadata whose value is `true` if no gateway may expose the endpoint. */
export const MESH_ONLY = "muon_mesh_only";

/** An operation that callers can perform on a workflow run. */
export type WorkflowOperation = "start" | "send" | "cancel" | "resume" | "status" | "result" | "watch";

/** A workflow as a contract declares it: the options of `@Workflow` that concern its callers. */
export interface WorkflowContract {
  /** Schema of the input. @default {none} */
  readonly input?: AnySchema | undefined;
  /** Schema of the result. @default {none} */
  readonly output?: AnySchema | undefined;
  /** The errors with which a run may fail. @default {none} */
  readonly errors?: ErrorDeclarations | undefined;
  /** The schema of each signal's data, by name. @default {none} */
  readonly signals?: Readonly<Record<string, AnySchema>>;
  /** Description for people and tools. @default {none} */
  readonly description?: string;
  /** The route that starts a run, or a route for each operation that should have one. @default {none} */
  readonly http?: string | { readonly [K in WorkflowOperation]?: string };
  /**
   * The operations that a gateway may expose, in addition to `start` and the operations that have a route.
   * @default {none}
   */
  readonly expose?: readonly WorkflowOperation[];
}

/** The names of the options of a {@link WorkflowContract}. */
export const WORKFLOW_CONTRACT_OPTIONS: readonly (keyof WorkflowContract)[] = [
  "input",
  "output",
  "errors",
  "signals",
  "description",
  "http",
  "expose",
];

/** The method of a workflow, bound to its service. */
export type WorkflowMethod = (input: unknown, flow: never) => unknown;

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
  /** The entries of the journal, in order. Each `value` is CBOR in base64. */
  readonly facts: readonly {
    readonly kind: string;
    readonly time: number;
    readonly value?: string | undefined;
  }[];
}

/**
 * A workflow in the response of `Debug.Describe`. Its schemas describe the values that a journal stores, which are the
 * outputs of the workflow's schemas.
 */
export interface WorkflowDescription {
  /** The stored name of the workflow. */
  readonly name: string;
  /** The version that new runs get. */
  readonly version: number;
  /** JSON Schema of a stored input; `null`: the workflow has no schema. */
  readonly input: Record<string, unknown> | null;
  /** JSON Schema of a stored output. @default {the workflow has no schema} */
  readonly output?: Record<string, unknown>;
  /** JSON Schemas of the stored data of the workflow's signals, by signal name. */
  readonly signals: Readonly<Record<string, Record<string, unknown>>>;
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

/** The part of a job's definition that is present if its method is a workflow. */
export interface WorkflowDefinition {
  /** The version that new runs get. */
  readonly version: number;
  /** Schema of the input. */
  readonly input: AnySchema | undefined;
  /** Schema of the output. @default {none} */
  readonly output?: AnySchema | undefined;
  /** Schemas of the signals, by name. */
  readonly signals: Readonly<Record<string, AnySchema>>;
  /** Returns the inspector for this workflow in the named service of a process. */
  inspect(process: Pick<Context, "use">, service: string): Promise<WorkflowInspector>;
  /**
   * Replays a journal without running any step. Returns the names of the tasks that would come next, and rejects if the
   * run would be blocked.
   */
  replay(
    journal: ExportedJournal,
    how: { readonly method: WorkflowMethod; readonly nextTurn: () => Promise<void> },
  ): Promise<readonly string[]>;
}
