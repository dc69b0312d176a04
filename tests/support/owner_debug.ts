/**
 * Reads what a node shows only to the user who runs it.
 *
 * @module
 */

import { PROOF, subjectOf, UserKey } from "../../runtime/base/system/user_key.ts";
import { createVirtualSystem } from "../../testing.ts";
import type { AuthWorld } from "./worlds/auth_world.ts";

/** Calls a `Debug` endpoint of the only node of a service, and returns its responses. */
export async function debugAsOwner(
  world: AuthWorld,
  endpoint: string,
  input?: unknown,
  { service = "shop" } = {},
): Promise<unknown[]> {
  const mesh = await world.mesh();
  const { id, address } = (await mesh.registry.getService(service))[0]!.nodes[0]!;
  const proof = await new UserKey(createVirtualSystem(world)).proofFor(subjectOf(id, address));
  return await Array.fromAsync(mesh.call(service, endpoint, input, { metadata: { [PROOF]: proof } }));
}
