/**
 * What the core and the tools know of workflows. `@Workflow` of `@muon/muon/os` declares them.
 *
 * @module
 */

import type { Context } from "./context.ts";
import type { ErrorDeclarations } from "./declared_errors.ts";
import type { AnySchema } from "./schema/schema.ts";

/** In the metadata of an endpoint: the stored name of the workflow that it belongs to. */
export const WORKFLOW = "muon_workflow";
/** In the metadata of such an endpoint: its operation, such as `start`. */
export const WORKFLOW_OPERATION = "muon_operation";
/** In the metadata of an endpoint: `true` if no gateway may expose it. */
export const MESH_ONLY = "muon_mesh_only";

/** One of the things that callers can do with a run. */
export type WorkflowOperation = "start" | "send" | "cancel" | "resume" | "status" | "result";

/** A workflow of a contract: the options of `@Workflow` that concern its callers. */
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
  /** The operations that a gateway may expose, besides `start` and those with a route. @default {none} */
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
  /** The facts in their order. A `value` is CBOR in base64. */
  readonly facts: readonly {
    readonly kind: string;
    readonly time: number;
    readonly value?: string | undefined;
  }[];
}

/** A workflow in the response of `Debug.Describe`. Its schemas describe what a journal keeps: the schemas' outputs. */
export interface WorkflowDescription {
  /** Its stored name. */
  readonly name: string;
  /** The version that new runs get. */
  readonly version: number;
  /** JSON Schema of a stored input; `null`: the workflow has no schema. */
  readonly input: Record<string, unknown> | null;
  /** JSON Schema of a stored output. @default {the workflow has no schema, or an earlier release responds} */
  readonly output?: Record<string, unknown>;
  /** JSON Schemas of the stored data of its signals, by name. */
  readonly signals: Readonly<Record<string, Record<string, unknown>>>;
}

/** The runs in the store that do not get on. */
export interface WorkflowBacklog {
  /** Number of blocked runs, up to 1,000. */
  readonly blocked: number;
  /** For how long the oldest due run has waited for a node, in ms. */
  readonly overdue: number;
}

/** What operators and metrics can ask of a workflow on one node. It checks no permission. */
export interface WorkflowInspector {
  /** Number of runs that this node has ended, by their last state. */
  readonly ended: ReadonlyMap<string, number>;
  /** Reads the store. */
  backlog(): Promise<WorkflowBacklog>;
  /** Yields the messages of the response to an operator's request. */
  respond(request: unknown): AsyncIterable<unknown>;
}

/**
 * The action of `Debug.Workflows` with which a node asks another node to read the head of a run again. It changes and reveals
 * nothing, so it needs no proof of the owner, which nodes on different hosts could not give each other.
 */
export const REREAD = "reread";

/** What a job has if its method is a workflow. */
export interface WorkflowDefinition {
  /** The version that new runs get. */
  readonly version: number;
  /** Schema of the input. */
  readonly input: AnySchema | undefined;
  /** Schema of the output. @default {none} */
  readonly output?: AnySchema | undefined;
  /** Schemas of the signals, by name. */
  readonly signals: Readonly<Record<string, AnySchema>>;
  /** Returns the inspector of the workflow in a service of a process. */
  inspect(process: Pick<Context, "use">, service: string): Promise<WorkflowInspector>;
  /** Replays a journal without running a step. Returns the names that are open, and rejects if the run would be blocked. */
  replay(
    journal: ExportedJournal,
    how: { readonly method: WorkflowMethod; readonly nextTurn: () => Promise<void> },
  ): Promise<readonly string[]>;
}
