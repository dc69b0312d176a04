/**
 * Interceptors that need something of their service, which is checked at its start.
 *
 * @module
 */

import type { ServiceDefinition } from "../model/definition.ts";
import type { Interceptor } from "../model/interceptor.ts";
import type { AnyResource } from "../model/resource.ts";
import type { Logger } from "../system/log.ts";

/** A process, a service, a method or a subscription. */
export interface Intercepted {
  /** Its interceptors, which nothing has checked yet. */
  readonly interceptors?: readonly Interceptor[] | undefined;
}

/** What an interceptor may declare. */
export interface InterceptorNeeds {
  /**
   * Called before each service starts that the interceptor runs in. Returns the resources that the service must open.
   *
   * @throws {TypeError} If the interceptor cannot work there.
   */
  prepareFor?(
    definition: ServiceDefinition,
    process: Intercepted & { readonly log: Logger },
  ): readonly AnyResource[];
  /** Whether it needs a broker that can postpone events. @default {false} */
  readonly postponesEvents?: boolean;
}

/** Prepares all interceptors of a service, and returns the resources that they need. */
export function prepareInterceptors(
  definition: ServiceDefinition,
  process: Intercepted & { readonly log: Logger },
): readonly AnyResource[] {
  const all = [process, definition, ...definition.endpoints, ...definition.subscriptions].flatMap(
    interceptorsOf,
  );
  return [...new Set(all)].flatMap((interceptor) => interceptor.prepareFor?.(definition, process) ?? []);
}

/** Whether an interceptor of a process or of a subscription needs a broker that can postpone events. */
export function postponesEvents(holder: Intercepted): boolean {
  return interceptorsOf(holder).some((interceptor) => interceptor.postponesEvents);
}

/** Returns the valid interceptors of a list. The server reports an invalid list later. */
export function interceptorsOf({ interceptors }: Intercepted): readonly (Interceptor & InterceptorNeeds)[] {
  return Array.isArray(interceptors) ? interceptors.filter((one) => typeof one === "function") : [];
}
