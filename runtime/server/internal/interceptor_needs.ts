/**
 * Lets interceptors declare what they need from their service. The needs are checked when the service starts.
 *
 * @module
 */

import type { ServiceDefinition } from "../../base/model/definition.ts";
import type { Interceptor } from "../../base/model/interceptor.ts";
import type { AnyResource } from "../../base/model/resource.ts";
import { StartProblems } from "../../base/system/start_problems.ts";
import type { Logger } from "../../base/log/log.ts";
import type { ServedSubscription } from "../server_call.ts";

/** Anything that can have interceptors: a process, a service, a method or a subscription. */
export interface Intercepted {
  /** The interceptors as the program gave them, not yet validated. */
  readonly interceptors?: readonly Interceptor[] | undefined;
}

/** Optional members with which an interceptor declares what it needs. */
export interface InterceptorNeeds {
  /**
   * Called before the start of each service in which the interceptor runs. Returns the resources that the service must
   * open.
   *
   * @throws {TypeError} If the interceptor cannot work in that service.
   */
  prepareFor?(
    definition: ServiceDefinition,
    process: Intercepted & { readonly log: Logger },
  ): readonly AnyResource[];
  /** Whether the interceptor needs a broker that can postpone events. @default {false} */
  readonly postponesEvents?: boolean;
  /** Called for each subscription that lists the interceptor. The contexts of its events have the same object. */
  joinSubscription?(subscription: ServedSubscription, service: string): void;
}

/**
 * Prepares all interceptors of the services of a process, and returns the resources that they need. An interceptor sees
 * the classes of a service as one, so that it does not matter which class has a method.
 */
export function prepareInterceptors(
  definitions: readonly ServiceDefinition[],
  process: Intercepted & { readonly log: Logger },
): readonly AnyResource[] {
  const problems = new StartProblems();
  const resources = [...Map.groupBy(definitions, ({ name }) => name).values()].flatMap((classes) =>
    problems.check(() =>
      prepareForService({
        ...classes[0]!,
        interceptors: classes.flatMap(interceptorsOf),
        endpoints: classes.flatMap(({ endpoints }) => endpoints),
        subscriptions: classes.flatMap(({ subscriptions }) => subscriptions),
      }, process)
    ) ?? []
  );
  problems.throwAny();
  return resources;
}

function prepareForService(
  definition: ServiceDefinition,
  process: Intercepted & { readonly log: Logger },
): readonly AnyResource[] {
  const allInterceptors = [process, definition, ...definition.endpoints, ...definition.subscriptions].flatMap(
    interceptorsOf,
  );
  return [...new Set(allInterceptors)].flatMap((interceptor) =>
    interceptor.prepareFor?.(definition, process) ?? []
  );
}

/** Whether an interceptor of a process or of a subscription needs a broker that can postpone events. */
export function postponesEvents(holder: Intercepted): boolean {
  return interceptorsOf(holder).some((interceptor) => interceptor.postponesEvents);
}

/** Returns the valid interceptors of a list. The server reports an invalid list later. */
export function interceptorsOf({ interceptors }: Intercepted): readonly (Interceptor & InterceptorNeeds)[] {
  return Array.isArray(interceptors)
    ? interceptors.filter((interceptor) => typeof interceptor === "function")
    : [];
}
