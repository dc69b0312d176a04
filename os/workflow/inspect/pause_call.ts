/**
 * Pauses or resumes a workflow, for the command, the dashboard and programs.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Store } from "../../kv/stores.ts";
import { callAsOwner, type NodeAccess } from "../../shared/owner_call.ts";
import { isOnEdge, type RegisteredNode } from "../../shared/registered_nodes.ts";
import { WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import { WorkflowKeys } from "../store/keys.ts";
import { PauseFlag, type PauseState } from "../store/pause_flag.ts";
import { RunStore } from "../store/run_store.ts";
import type { PauseAction } from "./messages.ts";

/** A request to pause or resume a workflow. */
export interface PauseCall extends Readonly<Record<"service" | "workflow", string>> {
  /** What to do. */
  readonly action: PauseAction;
  /** Cancels the request. */
  readonly signal: AbortSignal;
}

/** The two ways to a workflow's pause flag. */
export interface PauseAccess extends NodeAccess {
  /** Returns the store in which this process would keep workflows. */
  openStore(): Store | Promise<Store>;
}

/** The state of a workflow after a request. */
export interface PauseResult extends PauseState {
  /** The URL of the store that has the state, without a password. @default {a node has stored it} */
  readonly store?: string;
}

/**
 * Sets the pause flag of a workflow through a node, because a node knows its store. If no node responds, sets the flag
 * in this process's store. That store must already know the workflow, or the pause could land where no node reads it.
 *
 * @param nodes All nodes of the workflow's service.
 * @throws {MuonError} The error of the last node.
 */
export async function changePause(
  access: PauseAccess,
  nodes: readonly RegisteredNode[],
  { service, workflow, action, signal }: PauseCall,
): Promise<PauseResult> {
  const createError = (status: MuonError["status"], text: string): MuonError =>
    new MuonError(status, text, { id: WORKFLOW_ERROR_ID });
  let failure = nodes.some(({ node }) => isOnEdge(node))
    ? createError("unimplemented", `${service} runs on the edge: ask its Worker at /.muon/workflows`)
    : createError("unavailable", `${service} has no node`);
  const call = { endpoint: "Debug.Workflows", input: { workflow, action }, signal };
  for (const registeredNode of nodes.filter(({ node }) => !isOnEdge(node))) {
    try {
      return await callAsOwner<PauseState>(access, registeredNode, call);
    } catch (thrown) {
      signal.throwIfAborted();
      failure = MuonError.from(thrown);
      if (!["unavailable", "deadline_exceeded", "not_found"].includes(failure.status)) throw failure;
    }
  }
  if (failure.status === "unimplemented" || failure.status === "not_found") throw failure;

  const runs = new RunStore(await access.openStore(), new WorkflowKeys(service, workflow));
  if (!await isKnown(runs)) {
    throw createError(
      failure.status,
      `${failure.detail}, and the store ${runs.store.url} has no run of ${service} ${workflow}. ` +
        "Check both names, and name the service's store with --kv",
    );
  }
  return { ...await new PauseFlag(runs, access).set(action === "pause"), store: runs.store.url };
}

/** Whether a store has a run or the pause flag of a workflow. */
async function isKnown(runs: RunStore): Promise<boolean> {
  return (await runs.list(runs.keys.of("run"), { limit: 1 })).length > 0 ||
    await runs.get(runs.keys.pause) !== undefined;
}
