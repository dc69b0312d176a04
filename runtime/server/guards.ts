/**
 * Finds the guards of a service, and the methods that have no guard.
 *
 * @module
 */

import type { ServiceDefinition } from "../model/definition.ts";
import type { DescribedGuard, GuardDescription } from "../model/guard_description.ts";
import type { Guard } from "../model/interceptor.ts";
import type { AnyResource } from "../model/resource.ts";
import type { Logger } from "../system/log.ts";
import { type Intercepted, interceptorsOf } from "./interceptor_needs.ts";

/**
 * Returns the resources that the guards of a service use. Logs a warning if only some methods have a guard, because the
 * others were probably forgotten. Also warns about methods with `allowPublic` that a guard of the class or the process
 * still protects.
 *
 * @param process The interceptors of the whole process, and its logger.
 */
export function checkGuards(
  definition: ServiceDefinition,
  process: Intercepted & { readonly log: Logger },
): readonly AnyResource[] {
  const { endpoints, subscriptions } = definition;
  const unguardedEndpoints = endpoints.filter((endpoint) => ![process, definition, endpoint].some(hasGuard));
  if (unguardedEndpoints.length > 0 && unguardedEndpoints.length < endpoints.length) {
    process.log.warn("anyone can call these methods; add allow(…), or allowAnyone if that is intended", {
      service: definition.name,
      methods: unguardedEndpoints.map(({ member }) => member).join(", "),
    });
  }
  const endpointsIgnoringToken = endpoints.filter(ignoresToken);
  if (
    endpointsIgnoringToken.length > 0 && [process, definition].flatMap(interceptorsOf).some(checksCredential)
  ) {
    process.log.warn(
      "allowPublic has no effect, because a guard of the class or the process runs first; move that guard to the other methods",
      { service: definition.name, methods: endpointsIgnoringToken.map(({ member }) => member).join(", ") },
    );
  }
  return [process, definition, ...endpoints, ...subscriptions].flatMap(resourcesOf);
}

/** Whether a service or a method has a guard that admits callers whose token is not valid. */
export function ignoresToken({ interceptors }: Intercepted): boolean {
  return Array.isArray(interceptors) &&
    interceptors.some((interceptor?: Partial<Guard>) => interceptor?.ignoresToken);
}

/** Returns the descriptions of the guards of a process, a service and a method, the outermost first. */
export function describeGuards(holders: readonly Intercepted[]): readonly GuardDescription[] {
  return holders.flatMap(interceptorsOf).flatMap((interceptor): GuardDescription | [] =>
    (interceptor as DescribedGuard).guardDescription ?? []
  );
}

/**
 * Whether there is a guard among the interceptors: one of muon's interceptors that check callers, or any interceptor
 * with a guard description.
 */
function hasGuard(holder: Intercepted): boolean {
  return resourcesOf(holder).length > 0 || describeGuards([holder]).length > 0;
}

/**
 * Whether an interceptor may reject a caller because of its credential. muon's own guards reject an expired token, even
 * if they admit callers without a token.
 */
function checksCredential(interceptor: unknown): boolean {
  const { guardDescription, checksWith }: DescribedGuard & Partial<Guard> = Object(interceptor);
  return guardDescription !== undefined && (!guardDescription.optional || checksWith !== undefined);
}

function resourcesOf({ interceptors }: Intercepted): readonly AnyResource[] {
  // Ignore an invalid list here. The server reports it later.
  if (!Array.isArray(interceptors)) return [];
  return interceptors.flatMap((interceptor?: Partial<Guard>): AnyResource | AnyResource[] =>
    interceptor?.checksWith ?? []
  );
}
