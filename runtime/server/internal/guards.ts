/**
 * Finds the guards of a service. `guard_rules.ts` checks that none is missing.
 *
 * @module
 */

import type { ServiceDefinition } from "../../base/model/definition.ts";
import type { DescribedGuard, GuardDescription } from "../../base/model/guard_description.ts";
import type { Guard, Interceptor } from "../../base/model/interceptor.ts";
import type { AnyResource } from "../../base/model/resource.ts";
import { type Intercepted, interceptorsOf } from "./interceptor_needs.ts";

/** Returns the resources that the guards of a service and of its process use. */
export function guardResourcesOf(
  definition: ServiceDefinition,
  process: Intercepted,
): readonly AnyResource[] {
  return [process, definition, ...definition.endpoints, ...definition.subscriptions].flatMap(resourcesOf);
}

/** An interceptor that may be a guard. */
export type AnyInterceptor = Interceptor & DescribedGuard & Partial<Guard>;

/** Whether the guards of a process, a service and a method together admit a caller whose token is not valid. */
export function ignoresToken(holders: readonly Intercepted[]): boolean {
  const interceptors: readonly AnyInterceptor[] = holders.flatMap(interceptorsOf);
  return interceptors.some((interceptor) => interceptor.ignoresToken) && !interceptors.some(checksCredential);
}

/**
 * Whether an interceptor may reject a caller because of its credential. muon's own guards reject an expired token, even
 * if they admit callers without a token.
 */
export function checksCredential({ guardDescription, checksWith }: AnyInterceptor): boolean {
  return guardDescription !== undefined && (!guardDescription.optional || checksWith !== undefined);
}

/** Returns the descriptions of the guards of a process, a service and a method, the outermost first. */
export function describeGuards(holders: readonly Intercepted[]): readonly GuardDescription[] {
  return holders.flatMap(interceptorsOf).flatMap((interceptor): GuardDescription | [] =>
    (interceptor as DescribedGuard).guardDescription ?? []
  );
}

function resourcesOf({ interceptors }: Intercepted): readonly AnyResource[] {
  // Ignore an invalid list here. The server reports it later.
  if (!Array.isArray(interceptors)) return [];
  return interceptors.flatMap((interceptor?: Partial<Guard>): AnyResource | AnyResource[] =>
    interceptor?.checksWith ?? []
  );
}
