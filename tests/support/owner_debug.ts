/**
 * Reads what a node shows only to the user who runs it.
 *
 * @module
 */

import { PROOF, subjectOf, UserKey } from "../../runtime/base/system/user_key.ts";
import { createVirtualSystem } from "../../testing.ts";
import type { AuthWorld } from "./worlds/auth_world.ts";

/** Calls a `Debug` endpoint of the only node of the service `shop`, and returns its responses. */
export async function debugAsOwner(world: AuthWorld, endpoint: string, input?: unknown): Promise<unknown[]> {
  const mesh = await world.mesh();
  const { id, address } = (await mesh.registry.getService("shop"))[0]!.nodes[0]!;
  const proof = await new UserKey(createVirtualSystem(world)).proofFor(subjectOf(id, address));
  return await Array.fromAsync(mesh.call("shop", endpoint, input, { metadata: { [PROOF]: proof } }));
}
