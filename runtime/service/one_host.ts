/**
 * The default store, which is a local file and so works correctly only while all nodes run on one host. A node that uses
 * it says so in its metadata, for other nodes and for `muon doctor`.
 *
 * @module
 */

import type { ServiceRecord } from "../model/record/record.ts";
import type { AnyResource, Resource } from "../model/resource.ts";
import { rankOf } from "../selector/rendezvous.ts";
import type { Platform } from "../system/platform.ts";
import type { ServiceRuntimeOptions } from "./start_options.ts";

/** A marker resource that is open in a process that uses the store in the default local file. */
export const localStore: Resource<void> = { name: "local store", open() {} };

/** The warning for {@link servicesWithSeparateStores}. */
export const SEPARATE_STORES_WARNING =
  "nodes of a service keep their data in separate files, so each runs every job, and has its own workflow runs, locks, buckets and " +
  "settings; start all with the same --kv, such as --kv redis://HOST";

/** Returns the node metadata that says whether the node uses the default store. */
export function oneHostMetadata(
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

/** Returns the services whose nodes use the default store in different files. */
export function servicesWithSeparateStores(records: readonly ServiceRecord[]): readonly string[] {
  return [...Map.groupBy(records, ({ name }) => name)].flatMap(([name, versions]) => {
    const files = versions.flatMap(({ nodes }) =>
      nodes.flatMap(({ metadata }): string | string[] => metadata?.muon_local_store ?? [])
    );
    return new Set(files).size > 1 ? [name] : [];
  });
}
