/**
 * Pauses or resumes a workflow through one of its nodes, for the command, the dashboard and programs.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { REREAD } from "../../../runtime/base/model/workflow.ts";
import { callAsOwner, type NodeAccess, streamAsOwner } from "../../shared/owner_call.ts";
import { isOnEdge, type RegisteredNode } from "../../shared/registered_nodes.ts";
import { WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import type { PauseState } from "../store/pause_flag.ts";
import type { PauseAction } from "./messages.ts";

/** A request to pause or resume a workflow. */
export interface PauseCall extends Readonly<Record<"service" | "workflow", string>> {
  /** What to do. */
  readonly action: PauseAction;
  /** Cancels the request. */
  readonly signal: AbortSignal;
}

/**
 * Sets the pause flag of a workflow. A node that does not respond is no obstacle, because a registry lists a dead node
 * for a while.
 *
 * @param nodes All nodes of the workflow's service.
 * @throws {MuonError} `failed_precondition`, if a node would ignore the pause. Otherwise the error of the last node.
 */
export async function sendPauseRequest(
  access: NodeAccess,
  nodes: readonly RegisteredNode[],
  { service, workflow, action, signal }: PauseCall,
): Promise<PauseState> {
  const createError = (status: MuonError["status"], text: string): MuonError =>
    new MuonError(status, text, { id: WORKFLOW_ERROR_ID });
  const callWith = (fields: object) => ({
    endpoint: "Debug.Workflows",
    input: { workflow, ...fields },
    signal,
  });
  let failure = nodes.some(({ node }) => isOnEdge(node))
    ? createError("unimplemented", `${service} runs on the edge: ask its Worker at /.muon/workflows`)
    : createError("unavailable", `${service} has no node`);
  const rememberFailure = (thrown: unknown): undefined => {
    signal.throwIfAborted();
    failure = MuonError.from(thrown);
    if (!["unavailable", "deadline_exceeded", "not_found"].includes(failure.status)) throw failure;
  };
  // Probe with the one action that every release accepts, and that changes nothing. A node of 0.1.0 sends no message.
  const probes = await Promise.all(
    nodes.filter(({ node }) => !isOnEdge(node)).map(async (registeredNode) => ({
      registeredNode,
      messages: await Array.fromAsync(streamAsOwner(access, registeredNode, callWith({ action: REREAD })))
        .catch(rememberFailure),
    })),
  );
  const oldNodeIds = probes.flatMap(({ registeredNode, messages }) =>
    messages?.length === 0 ? registeredNode.node.id : []
  );
  const capableNodes = probes.flatMap(({ registeredNode, messages }) =>
    messages?.length ? registeredNode : []
  );
  if (oldNodeIds.length > 0 && (action === "pause" || capableNodes.length === 0)) {
    throw createError(
      "failed_precondition",
      `These nodes of ${service} run muon 0.1.0, which ignores a pause: ${
        oldNodeIds.join(", ")
      }. Upgrade them first`,
    );
  }
  for (const registeredNode of capableNodes) {
    const state = await callAsOwner<PauseState>(access, registeredNode, callWith({ action })).catch(
      rememberFailure,
    );
    if (state !== undefined) return state;
  }
  throw failure;
}
