/**
 * Collects the call statistics of the gateways in this process. A gateway's mesh has no node that tools could query. So
 * these calls are reported by a service that has its own routes, because such a service can mount the gateway.
 *
 * @module
 */

import type { Traffic } from "../../server/debug.ts";
import type { Mesh } from "../mesh.ts";

type OutgoingTraffic = Pick<Traffic, "calls" | "published">;

/**
 * A mesh that may count its traffic. Only a mesh from `connect` has `traffic`. A service that is used as a mesh already
 * reports its own calls.
 */
type CountingMesh = Mesh & { readonly traffic?: OutgoingTraffic };

const gateways = new Set<{ readonly mesh: CountingMesh }>();

/** Includes the calls and events of a gateway's mesh in the reports of this process, until the result is disposed. */
export function registerGatewayTraffic(mesh: Mesh): Disposable {
  const gateway = { mesh };
  gateways.add(gateway);
  return { [Symbol.dispose]: () => void gateways.delete(gateway) };
}

/** Returns the call and event statistics of a service's mesh, followed by the statistics of all gateways. */
export function trafficWithGateways(serviceMesh: CountingMesh): OutgoingTraffic {
  const meshes = new Set([serviceMesh, ...Array.from(gateways, ({ mesh }) => mesh)]);
  const trafficPerMesh = Array.from(meshes, ({ traffic }) => traffic).filter((traffic) =>
    traffic !== undefined
  );
  return {
    calls: trafficPerMesh.flatMap(({ calls }) => calls),
    published: trafficPerMesh.flatMap(({ published }) => published),
  };
}
