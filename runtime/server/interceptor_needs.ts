/**
 * Interceptors that need something of their service, which is checked at its start.
 *
 * @module
 */

import type { ServiceDefinition, SubscriptionDefinition } from "../model/definition.ts";
import type { Handler, Interceptor, Invocation } from "../model/interceptor.ts";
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
  /** Called for each subscription that lists it, with the object that the contexts of its events have. */
  joinSubscription?(subscription: SubscriptionDefinition, service: string): void;
}

/** What gets the events of a subscription before all its interceptors, which are `next`. */
export const BEFORE_INTERCEPTORS: WeakMap<
  SubscriptionDefinition,
  { handle(call: Invocation, next: Handler): unknown }
> = new WeakMap();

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
