/**
 * What muon's own resources see of their mesh, beyond a `ResourceContext`.
 *
 * @module
 */

import type { ServiceDefinition } from "../model/definition.ts";
import type { AnyResource, Resource, ResourceContext } from "../model/resource.ts";
import type { RouteProcess } from "../rest/web.ts";
import type { Outgoing } from "../server/server_call.ts";
import type { DialTlsOptions } from "../system/platform.ts";
import type { Components } from "./components.ts";

/** The key of the parts in a context. */
export const OWN_PARTS: unique symbol = Symbol.for("muon.parts");

/** The parts. */
export type OwnParts = Pick<Components, "broker" | "findElsewhere" | "recorder" | "os" | "unsharedFiles"> & {
  readonly tls: DialTlsOptions | undefined;
  /** Makes the calls of handlers. */
  readonly outgoing: Outgoing;
  /** The services that the mesh belongs to. A mesh from `connect` has none. */
  readonly services?: readonly ServiceDefinition[] | undefined;
  /** Counts an event that this process writes to an outbox. `writer` is the service whose handler writes it. */
  readonly countWritten: (topic: string, writer: string | undefined) => void;
  /** Whether the resources are checked for the start of a service, and not for `/readyz`. */
  readonly isStarting?: () => boolean;
  /** Whether a service or the process lists a resource in `uses`. */
  readonly isListed?: (resource: AnyResource) => boolean;
};

/** Returns the parts of the mesh that opens a resource. */
export function partsOf(context: Partial<ResourceContext>): Partial<OwnParts> {
  return (context as { readonly [OWN_PARTS]?: OwnParts })[OWN_PARTS] ?? {};
}

/** The process of a mesh or a service, for the routes of its site. */
export const routeProcess: Resource<RouteProcess> = {
  name: "routes",
  open(context) {
    const { outgoing, recorder, services } = partsOf(context);
    return { outgoing: outgoing!, recorder, services, system: context.system, log: context.log };
  },
};

/** Returns a service of the mesh that opens a resource, by its name. */
export function serviceIn(context: Partial<ResourceContext>, name: string): ServiceDefinition | undefined {
  return partsOf(context).services?.find((service) => service.name === name);
}
