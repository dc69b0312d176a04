/**
 * Marks the nodes that use the default store, which is a local file. With that mark, the `muon` command can tell whether
 * it uses the same file.
 *
 * @module
 */

import type { AnyResource, Resource } from "../model/resource.ts";
import { rankOf } from "../selector/rendezvous.ts";
import type { Platform } from "../system/platform.ts";
import type { ServiceRuntimeOptions } from "./start_options.ts";

/** A marker resource that is open in a process that uses the store in the default local file. */
export const localStore: Resource<void> = { name: "local store", open() {} };

/** Returns the node metadata that says whether the node uses the default store. */
export function localStoreMetadata(
  { how: { system: { platform }, components: { registry } }, opened }: {
    readonly how: ServiceRuntimeOptions;
    readonly opened: readonly AnyResource[];
  },
): Readonly<Record<string, string>> {
  return registry.name !== "memory" && opened.includes(localStore)
    ? { muon_local_store: localStoreId(platform) }
    : {};
}

/** Returns a hash that identifies the default file of the store, without revealing its path. */
export function localStoreId(platform: Platform): string {
  return rankOf(0, `${platform.hostname} ${platform.stateDirectory}`).toString(16);
}
