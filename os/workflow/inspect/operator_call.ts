/**
 * Lets a program retry a run, resume it with a new key, or pause a workflow, as `muon workflows` does. These operations
 * have no endpoints, so that no gateway can expose them.
 *
 * @module
 */

import type { CallOptions } from "../../../runtime/base/model/call.ts";
import type { Caller, Resource, ResourceContext } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { WORKFLOW_BUCKET } from "../names.ts";
import { type Store, stores } from "../../kv/stores.ts";
import { callAsOwner } from "../../shared/owner_call.ts";
import { recordsOf, registeredNodesOf } from "../../shared/registered_nodes.ts";
import { isUnavailable } from "../../store/kv.ts";
import { WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import { RUN_ID } from "../internal/schemas.ts";
import type { OperatorRequest, PauseAction } from "./messages.ts";
import { changePause } from "./pause_call.ts";

/** Identifies a run of a service, and the operator's action to apply to it. */
export interface OperatorRunChange
  extends
    Pick<OperatorRequest<"retry" | "resume">, "action" | "noEffect">,
    Readonly<Record<"service" | "workflow" | "id", string>> {
  /** The account that the run belongs to. @default {the run belongs to no account} */
  readonly account: string | undefined;
}

/** Options of `pauseWorkflow` and `resumeWorkflow`. */
export interface PauseWorkflowOptions extends Pick<CallOptions, "signal" | "timeout"> {
  /** The name of the service. */
  readonly service: string;
  /** The name of the workflow's method, or its option `name`. */
  readonly workflow: string;
}

const nodeAccess: Resource<Pick<ResourceContext, "caller" | "registry" | "system">> = {
  name: "access to nodes",
  open: (context) => context,
};

/** Sends an operator's action to the service's nodes one after another, until one responds. */
export async function changeAsOperator(
  process: Pick<Caller, "use">,
  { service, account, ...run }: OperatorRunChange,
  { signal = new AbortController().signal, timeout = 5_000 }: Pick<CallOptions, "signal" | "timeout"> = {},
): Promise<void> {
  // Accept only ids that an ordinary caller could give. Operators may pass the stored id of any account's run, but a
  // program may have got its id from a user.
  if (!RUN_ID.accepts(run.id)) {
    throw ownError("invalid_argument", `The id of a run must be ${RUN_ID.expected}`);
  }
  const { caller, registry, system } = process.use(nodeAccess);
  const call = {
    endpoint: "Debug.Workflows",
    input: { exact: true, ...run, ...account !== undefined && { account } },
    signal,
  };
  let failure: unknown = new MuonError("unavailable", `${service} has no node`, { id: WORKFLOW_ERROR_ID });
  for (const nodeLocation of registeredNodesOf(await recordsOf(registry, { service, signal }))) {
    try {
      return void await callAsOwner({ caller, system, timeout }, nodeLocation, call);
    } catch (error) {
      // With `noEffect`, try another node only if the request was certainly not processed. Otherwise that node could
      // replace a key whose step has taken effect meanwhile.
      const mayTryNextNode = isUnavailable(error) && (!run.noEffect || MuonError.from(error).notProcessed);
      if (signal.aborted || !mayTryNextNode) throw error;
      failure = error;
    }
  }
  throw failure;
}

/** Pauses or resumes a workflow. */
export async function pauseAsOperator(
  process: Pick<Caller, "use">,
  action: PauseAction,
  { service, workflow, signal = new AbortController().signal, timeout = 5_000 }: PauseWorkflowOptions,
): Promise<void> {
  const { caller, registry, system } = process.use(nodeAccess);
  const nodes = registeredNodesOf(await recordsOf(registry, { service, signal }));
  const openStore = (): Store => process.use(stores).of(WORKFLOW_BUCKET);
  await changePause({ caller, system, timeout, openStore }, nodes, { service, workflow, action, signal });
}
