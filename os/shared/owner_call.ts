/**
 * Calls the `Debug` endpoints that only a node's owner may use. Both `muon os` and the toolkit use this file.
 *
 * @module
 */

import type { Credentials } from "../../runtime/base/model/call.ts";
import type { Caller } from "../../runtime/base/model/context.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { ownError } from "../../runtime/base/model/own_errors.ts";
import { UNLISTED } from "../../runtime/base/model/record/foreign_nodes.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import { PROOF, subjectOf, UserKey } from "../../runtime/base/system/user_key.ts";
import { directCallOptions, isOnEdge, type RegisteredNode } from "./registered_nodes.ts";

/** How long a node has to begin its response, in ms. */
export const NODE_TIMEOUT = 2_000;

/** The dependencies for calling nodes directly. */
export interface NodeAccess {
  /** Makes the calls. */
  readonly caller: Pick<Caller, "call">;
  /** The system that provides the clock and the user's key file. */
  readonly system: System;
  /** How long a node has to begin its response, in ms. @default {2000} */
  readonly timeout?: number | undefined;
}

interface OwnerCall {
  readonly endpoint: string;
  readonly input?: unknown;
  readonly signal: AbortSignal;
}

/**
 * Calls one node with a proof that this process can read the user's key file, and yields the values of the response.
 *
 * @throws {MuonError} The call's error, or `failed_precondition` if the node needs a proof and the key file cannot be used.
 */
export async function* streamAsOwner<T>(
  { caller, system, timeout = NODE_TIMEOUT }: NodeAccess,
  { record, node }: RegisteredNode,
  { endpoint, input, signal }: OwnerCall,
): AsyncGenerator<T, void> {
  if (isOnEdge(node)) {
    throw ownError("unimplemented", "A service on the edge keeps no records", { answered: true });
  }
  const options = { ...directCallOptions(node), timeout, signal };
  // Request the node's real id if the registry does not list it. DNS and Kubernetes Services name a node by its address
  // or its pod, but the proof must be for the node's own id.
  const description = record.metadata[UNLISTED] === "true"
    ? await Promise.resolve(
      caller.call<{ readonly node?: unknown }>(record.name, "Debug.Describe", undefined, options),
    )
      .catch((error): undefined => {
        if (!MuonError.from(error).answered) throw error;
      })
    : undefined;
  const id = typeof description?.node === "string" ? description.node : node.id;
  let keyError: unknown;
  const credentials: Credentials = async ({ address }) => {
    try {
      return { [PROOF]: await new UserKey(system).proofFor(subjectOf(id, address)) };
    } catch (error) {
      // Try the call without a proof, because a process with a client certificate needs no key file.
      keyError = error;
      return [];
    }
  };
  try {
    yield* caller.call<T>(record.name, endpoint, input, { ...options, credentials });
  } catch (error) {
    throw MuonError.from(error).status === "permission_denied" ? keyError ?? error : error;
  }
}

/** As {@link streamAsOwner}, for an endpoint that returns one value. */
export async function callAsOwner<T>(
  access: NodeAccess,
  registeredNode: RegisteredNode,
  call: OwnerCall,
): Promise<T> {
  for await (const value of streamAsOwner<T>(access, registeredNode, call)) return value;
  throw new MuonError("internal", `${call.endpoint} of ${registeredNode.node.id} returned an empty stream`);
}
