/**
 * Registers the resources that a Worker may warm up while its module loads. These are safe to open early, because they
 * run no user code.
 *
 * @module
 */

import type { AnyResource, BuiltInResource, Resource } from "../../runtime/base/model/resource.ts";

/** Warms up an opened resource, by doing what a typical request does. The store is empty at that time. */
export type WarmUp<T = unknown> = (opened: T) => Promise<unknown>;

/**
 * The warm-up of each resource. It is not a property of the resource, because a property would be copied to the
 * resources that users derive from muon's.
 */
const WARM_UPS = new WeakMap<AnyResource, WarmUp>();

/** Registers the warm-up of a resource, and returns the resource. */
export function withWarmUp<T>(
  warmUp: WarmUp<NoInfer<T>>,
  resource: Resource<T> & Partial<BuiltInResource>,
): Resource<T> {
  WARM_UPS.set(resource, warmUp as WarmUp);
  return resource;
}

/** Returns the warm-up of a resource, or `undefined` if the resource must not be opened for a warm-up. */
export function warmUpOf(resource: AnyResource): WarmUp | undefined {
  return WARM_UPS.get(resource);
}

/** The warm-up of a bucket or table: reads a key that does not exist, so that no schema of the user runs. */
export function readMissingKey(bucket: { get(key: string): Promise<unknown> }): Promise<unknown> {
  return bucket.get("warm");
}
