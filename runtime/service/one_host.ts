/**
 * The defaults that work correctly only while all nodes run on one host: the store in a local file, and the default
 * broker that stores events. A node that uses such a default says so in its metadata, for other nodes and for `muon
 * doctor`.
 *
 * @module
 */

import type { ServiceDefinition } from "../model/definition.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import type { AnyResource, Resource } from "../model/resource.ts";
import { rankOf } from "../selector/rendezvous.ts";
import type { Platform } from "../system/platform.ts";
import type { ServiceRuntimeOptions } from "./start_options.ts";

/** A marker resource that is open in a process that uses the store in the default local file. */
export const localStore: Resource<void> = { name: "local store", open() {} };

/** The warning for {@link losesEvents}. */
export const UNSTORED_QUEUES_WARNING =
  "with this registry the default broker is http, so queues lose the events that are published while no member runs; " +
  "choose --broker redis or --broker jetstream, or --broker http to accept that";

/** The warning for {@link servicesWithSeparateStores}. */
export const SEPARATE_STORES_WARNING =
  "nodes of a service keep their data in separate files, so each runs every job, and has its own workflow runs, locks, buckets and " +
  "settings; start all with the same --kv, such as --kv redis://HOST";

/** Returns the node metadata that says which single-host defaults the node relies on. */
export function oneHostMetadata(
  { subscriptions }: ServiceDefinition,
  { how: { system: { platform }, components: { broker, registry }, options }, opened }: {
    readonly how: ServiceRuntimeOptions;
    readonly opened: readonly AnyResource[];
  },
): Readonly<Record<string, string>> {
  const hasQueues = subscriptions.some(({ queue, durable }) => queue !== undefined && durable !== false);
  return {
    ...hasQueues && options.broker === undefined && broker.name === "http" && { muon_queues: "unstored" },
    ...registry.name !== "memory" && opened.includes(localStore) &&
      { muon_local_store: localStoreId(platform) },
  };
}

/** Returns a hash that identifies the default file of the store, without revealing its path. */
export function localStoreId(platform: Platform): string {
  return rankOf(0, `${platform.hostname} ${platform.stateDirectory}`).toString(16);
}

/** Whether a service has queues, but uses a default broker that stores no events. */
export function losesEvents({ nodes }: ServiceRecord): boolean {
  return nodes.some(({ metadata }) => metadata?.muon_queues === "unstored");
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
