/**
 * The endpoints through which callers reach the runs of a workflow.
 *
 * @module
 */

import type { AddedMethod } from "../../decorators/bag.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import type { CallAsCaller, EndpointDefinition } from "../../runtime/base/model/definition.ts";
import { ownError } from "../../runtime/base/model/own_errors.ts";
import { IDEMPOTENCY_KEY } from "../../runtime/base/model/idempotency.ts";
import type { Invocation } from "../../runtime/base/model/interceptor.ts";
import { MESH_ONLY } from "../../runtime/base/model/http_route.ts";
import { WORKFLOW, WORKFLOW_OPERATION } from "./names.ts";
import { WORKFLOW_OPERATIONS, type WorkflowOperation, type WorkflowSettings } from "./options.ts";
import { operationSchemasOf, RUN_ID } from "./internal/schemas.ts";

/** The workflow, the operation and the run that a call addresses. */
export interface WorkflowCall {
  /** The option `name` of the workflow, or else the name of its method. */
  readonly workflow: string;
  /** What the caller wants to do. An `ask` counts as `send`, so that one rule guards each signal. */
  readonly operation: Exclude<WorkflowOperation, "ask">;
  /** Id of the run. */
  readonly id: string;
  /** With `send`: the name of the signal. It has not been validated yet. */
  readonly signal?: string;
}

/** A call of an operation. */
export interface ServedCall {
  /** The context of the call. */
  readonly ctx: Context;
  /** Calls `status` as the same caller, through all its interceptors. */
  readonly callStatus: (call: Parameters<CallAsCaller>[1]) => unknown;
}

/** Loads the workflow's engine, and returns the object that serves its calls. */
type OperationsLoader = (ctx: Context) => Promise<{
  serve(operation: WorkflowOperation, request: never, call: ServedCall): Promise<unknown>;
  starterOf(run: Pick<WorkflowCall, "id">, ctx: Context): Promise<string | undefined>;
}>;

/** The handler of an endpoint, with its workflow's operations, so that {@link starterOf} can find them for a guard. */
type WorkflowHandler = AddedMethod["handle"] & { readonly loadOperations?: OperationsLoader };

const OPERATION_DESCRIPTIONS: Readonly<Record<WorkflowOperation, string>> = {
  start: "Starts a run under an id. A second start with the same input does nothing.",
  send: "Sends a signal to a run.",
  ask:
    "Sends a signal to a run that waits for it, and returns the view of the run after it has taken the signal.",
  cancel: "Cancels a run, which then undoes its steps.",
  resume: "Tries a blocked run, or a step that waits for its next attempt, again now.",
  status: "Returns the state of a run, and what it waits for.",
  result: "Waits a while for the end of a run. Returns its state, and its output if it is done.",
  watch: "Streams the state and the progress of a run. The last item says how the run has ended.",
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
  const { id, signal } = Object(input);
  if (!RUN_ID.accepts(id)) {
    throw ownError("invalid_argument", `The id of a run must be ${RUN_ID.expected}`);
  }
  if (!sendsSignal(operation as WorkflowOperation)) {
    return { workflow, operation: operation as WorkflowCall["operation"], id };
  }
  return { workflow, operation: "send", id, ...typeof signal === "string" && { signal } };
}

/**
 * For guards: returns the account that started the run which a call addresses. Returns `undefined` if the run does not
 * exist, has no account, or the call is not for a workflow. If an account starts a run under this id afterwards, the
 * call does not find it.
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
  const loadOperations = (addedHandler as WorkflowHandler | undefined)?.loadOperations;
  if (loadOperations === undefined) return undefined;
  return await (await loadOperations(call.context!)).starterOf(workflowCallOf(call)!, call.context!);
}

/** Returns the method name under which a client finds a workflow's operation, such as `fulfilStart`. */
export function operationMemberName(workflow: string, operation: WorkflowOperation): string {
  return workflow + operation[0]!.toUpperCase() + operation.slice(1);
}

/** Returns the methods that a workflow adds to its service. */
export function workflowMethodsOf(
  workflow: string,
  settings: WorkflowSettings,
  loadOperations: OperationsLoader,
): AddedMethod[] {
  return declaredMethodsOf(workflow, settings).map(({ operation, member, note }) => ({
    member,
    note,
    handle: handlerOf(workflow, operation, loadOperations),
  }));
}

/** Returns the methods of a workflow without their handlers. A workflow without signals has neither `send` nor `ask`. */
export function declaredMethodsOf(
  workflow: string,
  settings: WorkflowSettings,
): (Omit<AddedMethod, "handle"> & { readonly operation: WorkflowOperation })[] {
  const { signals, routes, expose, errors, interceptors = [], description } = settings;
  const schemas = operationSchemasOf(settings);
  const operations = WORKFLOW_OPERATIONS.filter((operation) =>
    !sendsSignal(operation) || Object.keys(signals).length > 0
  );
  return operations.map((operation) => ({
    operation,
    member: operationMemberName(workflow, operation),
    note: {
      as: "method",
      kind: operation === "watch" ? "server" : "unary",
      ...operation === "watch" && { endless: true },
      ...schemas[operation],
      ...operation === "result" && errors !== undefined && { errors },
      interceptors,
      description: [description, OPERATION_DESCRIPTIONS[operation]].filter(Boolean).join(" "),
      // A signal is not idempotent: it is retried only with an idempotency key, which muon's clients add by themselves.
      idempotent: !sendsSignal(operation),
      readOnly: operation === "status" || operation === "result" || operation === "watch",
      http: routes[operation],
      body: bodyFieldOf(operation, routes[operation]),
      metadata: {
        [WORKFLOW]: settings.name ?? workflow,
        [WORKFLOW_OPERATION]: operation,
        // Ask clients for an idempotency key. For a start, the key serves as the cause, by which the start's own
        // retries are recognized.
        ...(sendsSignal(operation) || operation === "start") &&
          { [IDEMPOTENCY_KEY]: "true" },
        ...!expose.includes(operation) && { [MESH_ONLY]: "true" },
      },
    },
  }));
}

function sendsSignal(operation: WorkflowOperation): boolean {
  return operation === "send" || operation === "ask";
}

function handlerOf(
  workflow: string,
  operation: WorkflowOperation,
  loadOperations: OperationsLoader,
): AddedMethod["handle"] {
  const handle: AddedMethod["handle"] = async (input, ctx, callAsCaller) =>
    await (await loadOperations(ctx)).serve(operation, input as never, {
      ctx,
      callStatus: (call) => callAsCaller(operationMemberName(workflow, "status"), call),
    });
  return Object.assign(handle, { loadOperations });
}

/**
 * Returns the field that a route's body maps to. If the path has all other fields, the body is just the input, or just
 * the signal's data.
 */
function bodyFieldOf(operation: WorkflowOperation, route: string | undefined): string | undefined {
  const parameters: readonly string[] = String(route).match(/:\w+/g) ?? [];
  if (!parameters.includes(":id")) return undefined;
  if (operation === "start") return "input";
  return sendsSignal(operation) && parameters.includes(":signal") ? "data" : undefined;
}
