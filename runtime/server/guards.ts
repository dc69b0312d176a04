/**
 * Finds the guards of a service, and the methods that lack one.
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
 * Returns the resources that the guards of a service use. Logs a warning if only some methods have a guard: the others
 * were probably forgotten. Also warns of public methods that another guard closes.
 *
 * @param process The interceptors of the whole process, and its logger.
 */
export function checkGuards(
  definition: ServiceDefinition,
  process: Intercepted & { readonly log: Logger },
): readonly AnyResource[] {
  const { endpoints, subscriptions } = definition;
  const open = endpoints.filter((endpoint) => ![process, definition, endpoint].some(hasGuard));
  if (open.length > 0 && open.length < endpoints.length) {
    process.log.warn("anyone can call these methods; add allow(…), or allowAnyone if that is intended", {
      service: definition.name,
      methods: open.map(({ member }) => member).join(", "),
    });
  }
  const overridden = endpoints.filter(ignoresToken);
  if (overridden.length > 0 && [process, definition].flatMap(interceptorsOf).some(checksCredential)) {
    process.log.warn(
      "allowPublic has no effect, because a guard of the class or the process runs first; move that guard to the other methods",
      { service: definition.name, methods: overridden.map(({ member }) => member).join(", ") },
    );
  }
  return [process, definition, ...endpoints, ...subscriptions].flatMap(resourcesOf);
}

/** Whether a service or a method has a guard that admits callers whose token is not valid. */
export function ignoresToken({ interceptors }: Intercepted): boolean {
  return Array.isArray(interceptors) && interceptors.some((one?: Partial<Guard>) => one?.ignoresToken);
}

/** Returns what the guards of a process, a service and a method say about themselves, the outermost first. */
export function describeGuards(holders: readonly Intercepted[]): readonly GuardDescription[] {
  return holders.flatMap(interceptorsOf).flatMap((one): GuardDescription | [] =>
    (one as DescribedGuard).guardDescription ?? []
  );
}

/** A guard is an interceptor of muon that checks callers, or one with a description. */
function hasGuard(holder: Intercepted): boolean {
  return resourcesOf(holder).length > 0 || describeGuards([holder]).length > 0;
}

/** muon's own guards refuse an expired token, even if they admit callers without a token. */
function checksCredential(interceptor: unknown): boolean {
  const { guardDescription, checksWith }: DescribedGuard & Partial<Guard> = Object(interceptor);
  return guardDescription !== undefined && (!guardDescription.optional || checksWith !== undefined);
}

function resourcesOf({ interceptors }: Intercepted): readonly AnyResource[] {
  // The server reports an invalid list later.
  if (!Array.isArray(interceptors)) return [];
  return interceptors.flatMap((one?: Partial<Guard>): AnyResource | AnyResource[] => one?.checksWith ?? []);
}
