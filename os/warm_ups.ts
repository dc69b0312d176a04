/**
 * The resources that a Worker may try out while its module loads, because they run no code of the user.
 *
 * @module
 */

import type { AnyResource, BuiltIn, Resource } from "../runtime/model/resource.ts";

/** Does with an opened resource what a typical request does. The store is empty. */
export type WarmUp<T = unknown> = (opened: T) => Promise<unknown>;

/** A property would be copied to the resources that users derive from muon's. */
const WARM_UPS = new WeakMap<AnyResource, WarmUp>();

/** Notes how to try out a resource, and returns the resource. */
export function withWarmUp<T>(
  warmUp: WarmUp<NoInfer<T>>,
  resource: Resource<T> & Partial<BuiltIn>,
): Resource<T> {
  WARM_UPS.set(resource, warmUp as WarmUp);
  return resource;
}

/** Returns how to try out a resource; `undefined` if it must not be opened. */
export function warmUpOf(resource: AnyResource): WarmUp | undefined {
  return WARM_UPS.get(resource);
}

/** The warm-up of a bucket or table. No schema runs for a key that is missing. */
export function readMissingKey(bucket: { get(key: string): Promise<unknown> }): Promise<unknown> {
  return bucket.get("warm");
}
