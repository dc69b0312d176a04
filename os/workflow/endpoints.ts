/**
 * The endpoints through which callers reach the runs of a workflow.
 *
 * @module
 */

import type { AddedMethod } from "../../decorators/bag.ts";
import type { Context } from "../../runtime/model/context.ts";
import type { EndpointDefinition } from "../../runtime/model/definition.ts";
import { ownError } from "../../runtime/model/own_errors.ts";
import { IDEMPOTENCY_KEY } from "../../runtime/model/idempotency.ts";
import type { Invocation } from "../../runtime/model/interceptor.ts";
import { MESH_ONLY, WORKFLOW, WORKFLOW_OPERATION } from "../../runtime/model/workflow.ts";
import { OPERATIONS, type WorkflowOperation, type WorkflowSettings } from "./options.ts";
import { RUN_ID, schemasOf } from "./schemas.ts";

/** What a call wants to do with which run. */
export interface WorkflowCall {
  /** The option `name` of the workflow, or else the name of its method. */
  readonly workflow: string;
  /** What the caller wants to do. */
  readonly operation: WorkflowOperation;
  /** Id of the run. */
  readonly id: string;
}

/** Returns what serves the calls of a workflow. It loads the engine. */
type OperationsOf = (ctx: Context) => Promise<{
  serve(operation: WorkflowOperation, request: never, ctx: Context): Promise<unknown>;
  starterOf(run: Pick<WorkflowCall, "id">, ctx: Context): Promise<string | undefined>;
}>;

/** Leads a guard from the handler of an endpoint to its workflow. */
const operationsBehind = new WeakMap<AddedMethod["handle"], OperationsOf>();

const DESCRIPTIONS: Readonly<Record<WorkflowOperation, string>> = {
  start: "Starts a run under an id. A second start with the same input does nothing.",
  send: "Sends a signal to a run.",
  cancel: "Cancels a run, which then undoes its steps.",
  resume: "Tries a blocked run again now.",
  status: "Returns the state of a run, and what it waits for.",
  result: "Waits a while for the end of a run. Returns its state, and its output if it is done.",
};

/**
 * For guards: returns the operation and the run of a call, or `undefined` if it is not a call to a workflow.
 *
 * @throws {MuonError} `invalid_argument`, if the call has no valid id.
 *
 * @example
 * ```ts
 * const ownRuns: Interceptor = (next) => (call) => {
 *   if (workflowCallOf(call)!.id === accountOf(call)!.id) return next(call);
 *   throw new MuonError("permission_denied", "This is not your run");
 * };
 * ```
 */
export function workflowCallOf({ definition, input }: Invocation): WorkflowCall | undefined {
  const { [WORKFLOW]: workflow, [WORKFLOW_OPERATION]: operation } = definition?.metadata ?? {};
  if (workflow === undefined) return undefined;
  const { id } = Object(input);
  if (!RUN_ID.accepts(id)) {
    throw ownError("invalid_argument", `The id of a run must be ${RUN_ID.expected}`);
  }
  return { workflow, operation: operation as WorkflowOperation, id };
}

/**
 * For guards: returns the account that has started the run of a call. It is `undefined` if the run does not exist, has no
 * account, or the call is not for a workflow.
 *
 * @example
 * ```ts
 * const notOwnRequest: Interceptor = (next) => async (call) => {
 *   if (await starterOf(call) !== accountOf(call)!.id) return next(call);
 *   throw new MuonError("permission_denied", "Somebody else must approve your request");
 * };
 * ```
 */
export async function starterOf(call: Invocation): Promise<string | undefined> {
  const { addedHandler } = (call.definition ?? {}) as Partial<EndpointDefinition>;
  const operationsOf = addedHandler && operationsBehind.get(addedHandler);
  if (operationsOf === undefined) return undefined;
  return await (await operationsOf(call.context!)).starterOf(workflowCallOf(call)!, call.context!);
}

/** Returns the name under which a client finds an operation: `fulfilStart`. */
export function memberOf(workflow: string, operation: WorkflowOperation): string {
  return workflow + operation[0]!.toUpperCase() + operation.slice(1);
}

/** The settings of a workflow, and what its service adds. */
type ServedSettings = WorkflowSettings & { readonly remembersCauses: boolean };

/** Returns the methods that a workflow adds to its service. */
export function methodsOf(
  workflow: string,
  settings: ServedSettings,
  operationsOf: OperationsOf,
): AddedMethod[] {
  return declaredMethodsOf(workflow, settings).map(({ operation, member, note }) => ({
    member,
    note,
    handle: handlerOf(operation, operationsOf),
  }));
}

/** Returns the methods of a workflow without their handlers. A workflow without signals has no `send`. */
export function declaredMethodsOf(
  workflow: string,
  settings: ServedSettings,
): (Omit<AddedMethod, "handle"> & { readonly operation: WorkflowOperation })[] {
  const { signals, routes, expose, errors, interceptors = [], description } = settings;
  const schemas = schemasOf(settings);
  const operations = OPERATIONS.filter((operation) =>
    operation !== "send" || Object.keys(signals).length > 0
  );
  return operations.map((operation) => ({
    operation,
    member: memberOf(workflow, operation),
    note: {
      as: "method",
      kind: "unary",
      ...schemas[operation],
      ...operation === "result" && errors !== undefined && { errors },
      interceptors,
      description: [description, DESCRIPTIONS[operation]].filter(Boolean).join(" "),
      // A signal is repeated only with a key, which muon's clients add by themselves.
      idempotent: operation !== "send",
      readOnly: operation === "status" || operation === "result",
      http: routes[operation],
      body: bodyOf(operation, routes[operation]),
      metadata: {
        [WORKFLOW]: settings.name ?? workflow,
        [WORKFLOW_OPERATION]: operation,
        // The key that a client adds to a start is the cause of its own retries.
        ...(operation === "send" || operation === "start" && settings.remembersCauses) &&
          { [IDEMPOTENCY_KEY]: "true" },
        ...!expose.includes(operation) && { [MESH_ONLY]: "true" },
      },
    },
  }));
}

function handlerOf(operation: WorkflowOperation, operationsOf: OperationsOf): AddedMethod["handle"] {
  const handle: AddedMethod["handle"] = async (input, ctx) =>
    await (await operationsOf(ctx)).serve(operation, input as never, ctx);
  operationsBehind.set(handle, operationsOf);
  return handle;
}

/** If the path of a route has all other fields, its body is the input or the signal's data alone. */
function bodyOf(operation: WorkflowOperation, route: string | undefined): string | undefined {
  const parameters: readonly string[] = String(route).match(/:\w+/g) ?? [];
  if (!parameters.includes(":id")) return undefined;
  if (operation === "start") return "input";
  return operation === "send" && parameters.includes(":signal") ? "data" : undefined;
}
