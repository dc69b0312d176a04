/**
 * What muon's built-in resources know of their process, in addition to the public members of `ResourceContext`.
 *
 * @module
 */

import type { ServiceDefinition } from "../base/model/definition.ts";
import { MuonError } from "../base/model/errors.ts";
import type { Interceptor } from "../base/model/interceptor.ts";
import type { AnyResource, Resource, ResourceContext } from "../base/model/resource.ts";
import type { Publisher } from "../events/events.ts";
import type { RouteProcess } from "../service/web.ts";
import type { Outgoing } from "../server/server_call.ts";
import type { DialTlsOptions } from "../base/system/platform.ts";
import type { Components } from "./components.ts";

/** The components and functions of a mesh that only muon's built-in resources use. */
export type Process =
  & Pick<Components, "broker" | "recorder" | "os" | "isMultiHost" | "exposure" | "isOffline">
  & {
    readonly tls: DialTlsOptions | undefined;
    /** Makes the calls of handlers. */
    readonly outgoing: Outgoing;
    /** The interceptors of outgoing calls and events. An outbox runs them when it stores an event. */
    readonly callInterceptors: readonly Interceptor[];
    /** The services that the mesh belongs to. A mesh from `connect` has no services. */
    readonly services?: readonly ServiceDefinition[] | undefined;
    /** Sends the events of outboxes and of verified callers, and counts all events. */
    readonly publisher: Publisher;
    /** Whether the resources are currently being checked for the start of a service, and not for `/readyz`. */
    readonly isStarting?: () => boolean;
    /** Whether a service or the process lists a resource in `uses`. */
    readonly isListed?: (resource: AnyResource) => boolean;
  };

/**
 * Returns `context.process` with its type, which `ResourceContext` cannot name because it stands below the brokers. The
 * result is empty for a context that no mesh has made.
 */
export function processOf(context: Partial<ResourceContext>): Partial<Process> {
  return context.process ?? {};
}

/** Returns the error with which a part says that it needs a server, in a process that `isOffline`. */
export function offlineError(): MuonError {
  return new MuonError("unavailable", "A check reaches no server", { id: "muon.service" });
}

/**
 * A resource that provides the HTTP routes of a site with their process: its outgoing calls, recorder, services, system
 * and log.
 */
export const routeProcess: Resource<RouteProcess> = {
  name: "routes",
  open(context) {
    const { outgoing, recorder, services } = processOf(context);
    return { outgoing: outgoing!, recorder, services, system: context.system, log: context.log };
  },
};
