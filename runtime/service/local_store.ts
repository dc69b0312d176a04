/**
 * Marks the nodes that use the default store, which is a local file. With that mark, other nodes and the `muon` command
 * can tell whether they use the same file.
 *
 * @module
 */

import type { ServiceRecord } from "../base/model/record/record.ts";
import type { AnyResource, Resource } from "../base/model/resource.ts";
import { rankOf } from "../selector/strategies/rendezvous.ts";
import { abortAfter } from "../base/system/clock.ts";
import type { Platform } from "../base/system/platform.ts";
import { StartError } from "../base/system/start_error.ts";
import { untilAborted } from "../base/util/async.ts";
import type { ServiceRuntimeOptions } from "./internal/start_options.ts";

/** A marker resource that is open in a process that uses the store in the default local file. */
export const localStore: Resource<void> = { name: "local store", open() {} };

/** How long the start waits for the records of the other nodes, in ms. */
const REGISTRY_TIMEOUT = 1_000;

/** A process, and the resources that it has opened. */
interface OpenedProcess {
  readonly how: ServiceRuntimeOptions;
  readonly opened: readonly AnyResource[];
}

/** Returns the node metadata that says whether the node uses the default store. */
export function localStoreMetadata(
  { how: { system: { platform }, components: { registry } }, opened }: OpenedProcess,
): Readonly<Record<string, string>> {
  return registry.name !== "memory" && opened.includes(localStore)
    ? { muon_local_store: localStoreId(platform) }
    : {};
}

/** @throws {StartError} If the process uses the default store, and another node of its services uses another file. */
export async function checkLocalStore(process: OpenedProcess): Promise<void> {
  const { muon_local_store: ownId } = localStoreMetadata(process);
  if (ownId === undefined) return;
  const { system: { clock }, components: { registry }, handled } = process.how;
  using timeout = abortAfter(clock, REGISTRY_TIMEOUT);
  const lookups = Promise.all(handled.map(({ definition }) => registry.getService(definition.name)));
  // Ignore a failure of the registry here, because the registration reports it.
  const records = await untilAborted(lookups, timeout.signal).catch((): ServiceRecord[][] => []);
  for (const { name, nodes } of records.flat()) {
    const other = nodes.find(({ metadata }) => (metadata?.muon_local_store ?? ownId) !== ownId);
    if (other === undefined) continue;
    throw new StartError(
      `The node of ${name} at ${other.address} has the default store of another host or user, so each node would have ` +
        "its own data and run every job. Give all nodes the same MUON_KV or --kv: a server, or a shared file as sqlite:PATH",
    );
  }
}

/** Returns a hash that identifies the default file of the store, without revealing its path. */
export function localStoreId(platform: Platform): string {
  return rankOf(0, `${platform.hostname} ${platform.stateDirectory}`).toString(16);
}
