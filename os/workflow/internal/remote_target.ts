/**
 * The workflows of another service, as `workflows(flow, …)` names them for `flow.call`.
 *
 * @module
 */

import type { ClientOptions } from "../../../runtime/base/model/call.ts";
import { type ServiceDefinition, serviceNameOf } from "../../../runtime/base/model/definition.ts";
import type { RemoteWorkflow } from "../flow.ts";

/** What a {@link RemoteWorkflow} holds. */
export interface RemoteTarget {
  /** The name of the service. */
  readonly service: string;
  /** The name of the workflow's method. */
  readonly method: string;
  /** The endpoints of the service's contract. @default {the caller has only the service's type} */
  readonly definition: ServiceDefinition | undefined;
  /** The options for all calls of the service. */
  readonly options: ClientOptions | undefined;
}

/**
 * Returns an object whose members are the workflows of a service.
 *
 * @throws {TypeError} If the name of the service is not valid.
 */
export function remoteWorkflowsOf(
  service: string | ServiceDefinition,
  options: ClientOptions | undefined,
): object {
  const client: Omit<RemoteTarget, "method"> = {
    service: serviceNameOf(service),
    definition: typeof service === "string" ? undefined : service,
    options,
  };
  return new Proxy({}, {
    get: (_, method) =>
      typeof method === "symbol" || method === "then" ? undefined : { "~remote": { ...client, method } },
  });
}

/** Returns the target of the second argument of `flow.call`, or `undefined` if that is no {@link RemoteWorkflow}. */
export function remoteTargetOf(workflow: unknown): RemoteTarget | undefined {
  return (Object(workflow) as Partial<RemoteWorkflow<never, never, unknown>>)["~remote"] as
    | RemoteTarget
    | undefined;
}
