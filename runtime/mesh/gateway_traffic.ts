/**
 * The calls of the gateways in this process. The mesh of a gateway has no node that tools could ask, so a service with
 * routes of its own, which can mount the gateway, reports these calls.
 *
 * @module
 */

import type { Traffic } from "../server/debug.ts";
import type { Mesh } from "./mesh.ts";

type Outgoing = Pick<Traffic, "calls" | "published">;

/** Only a mesh of `connect` has `traffic`. A service that is used as a mesh reports its calls already. */
type CountingMesh = Mesh & { readonly traffic?: Outgoing };

const gateways = new Set<{ readonly mesh: CountingMesh }>();

/** Reports the calls and events of a gateway's mesh, until the result is disposed. */
export function reportGateway(mesh: Mesh): Disposable {
  const gateway = { mesh };
  gateways.add(gateway);
  return { [Symbol.dispose]: () => void gateways.delete(gateway) };
}

/** Returns the calls and events of a service's mesh, followed by those of the gateways. */
export function trafficWithGateways(own: CountingMesh): Outgoing {
  const meshes = new Set([own, ...Array.from(gateways, ({ mesh }) => mesh)]);
  const all = Array.from(meshes, ({ traffic }) => traffic).filter((traffic) => traffic !== undefined);
  return { calls: all.flatMap(({ calls }) => calls), published: all.flatMap(({ published }) => published) };
}
