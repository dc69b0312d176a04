/**
 * A workflow as a contract declares it. `@Workflow` of `@muon/muon/os` takes the same options.
 *
 * @module
 */

import type { ErrorDeclarations } from "../runtime/base/model/declared_errors.ts";
import type { AnySchema } from "../runtime/base/schema/schema.ts";

/** An operation that callers can perform on a workflow run. */
export type WorkflowOperation =
  | "start"
  | "send"
  | "ask"
  | "cancel"
  | "resume"
  | "status"
  | "result"
  | "watch";

/** A workflow as a contract declares it: the options of `@Workflow` that concern its callers. */
export interface WorkflowContract {
  /** Schema of the input. @default {none} */
  readonly input?: AnySchema | undefined;
  /** Schema of the result. @default {none} */
  readonly output?: AnySchema | undefined;
  /** Schema of what the method shows with `flow.show`. @default {none} */
  readonly view?: AnySchema | undefined;
  /** The errors with which a run may fail. @default {none} */
  readonly errors?: ErrorDeclarations | undefined;
  /** The schema of each signal's data, by name. @default {none} */
  readonly signals?: Readonly<Record<string, AnySchema>>;
  /** Description for people and tools. @default {none} */
  readonly description?: string;
  /** The route that starts a run, or a route for each operation that should have one. @default {none} */
  readonly http?: string | { readonly [K in WorkflowOperation]?: string };
  /**
   * The operations that a gateway may expose, in addition to `start` and the operations that have a route. With this
   * option or with `http`, the class must state `perAccount` in its `@Workflow`.
   * @default {none}
   */
  readonly expose?: readonly WorkflowOperation[];
}
