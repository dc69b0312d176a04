/**
 * What the core and the tools know of workflows. `@Workflow` of `@muon/muon/os` declares them.
 *
 * @module
 */

import type { AnySchema } from "./schema.ts";

/** In the metadata of an endpoint: the name of the workflow that it belongs to. */
export const WORKFLOW = "muon_workflow";
/** In the metadata of such an endpoint: its operation, such as `start`. */
export const WORKFLOW_OPERATION = "muon_operation";
/** In the metadata of an endpoint: `true` if no gateway may expose it. */
export const MESH_ONLY = "muon_mesh_only";

/** The method of a workflow, bound to its service. */
export type WorkflowMethod = (input: unknown, flow: never) => unknown;

/** The journal of a run as JSON. */
export interface ExportedJournal {
  /** The version of the stored format. */
  readonly format: number;
  /** Name of the service. */
  readonly service: string;
  /** Name of the workflow's method. */
  readonly workflow: string;
  /** Id of the run. */
  readonly id: string;
  /** The `version` that the workflow had when the run started. */
  readonly version: number;
  /** The facts in their order. A `value` is CBOR in base64. */
  readonly facts: readonly {
    readonly kind: string;
    readonly time: number;
    readonly value?: string | undefined;
  }[];
}

/** What a job has if its method is a workflow. */
export interface WorkflowDefinition {
  /** The version that new runs get. */
  readonly version: number;
  /** Schema of the input. */
  readonly input: AnySchema | undefined;
  /** Schemas of the signals, by name. */
  readonly signals: Readonly<Record<string, AnySchema>>;
  /** Replays a journal without running a step. Returns the names that are open, and rejects if the run would be blocked. */
  replay(
    journal: ExportedJournal,
    how: { readonly method: WorkflowMethod; readonly nextTurn: () => Promise<void> },
  ): Promise<readonly string[]>;
}
