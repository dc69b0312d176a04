/**
 * The deprecated `kv` registry. It uses Deno KV with the same file, keys and format as the releases before `denokv`, so
 * that processes of those releases and of the current release find each other.
 *
 * @module
 */

import { definePlugin } from "../runtime/plugin/plugin.ts";
import { type DenoKvRegistryOptions, FORGET_AFTER, PREFIX } from "../runtime/registry/denokv/denokv.ts";
import { accessOf, storedValue } from "../runtime/registry/denokv/store.ts";
import { createPolledRegistry } from "../runtime/registry/polled.ts";
import type { Registry } from "../runtime/registry/registry.ts";
import { groupOfName } from "../runtime/registry/stored/format.ts";
import type { RecordStore, StoredValue } from "../runtime/registry/stored/record_store.ts";
import { StoredRecords } from "../runtime/registry/stored/stored.ts";
import { SILENT } from "../runtime/system/log.ts";
import type { Platform } from "../runtime/system/platform.ts";
import type { KvRegistryOptions } from "./types.ts";

/** Creates the `kv` registry. */
export async function kvRegistry(options: KvRegistryOptions): Promise<Registry> {
  const { system: { clock, platform }, poll, log = SILENT } = options;
  // The cast is safe: the store in the options may lack `get`, but this registry never calls `get`.
  const { address, access } = accessOf(options as DenoKvRegistryOptions, {
    name: "kv",
    parentDirectory: await formerDirectory(platform),
  });
  const listStoredValues = async (group: string | undefined): Promise<StoredValue[]> => {
    const entries = await access.run("be read", (kv) => Array.fromAsync(kv.list({ prefix: PREFIX })));
    return entries.flatMap((entry) => {
      const [name, ...extraKeyParts] = entry.key.slice(PREFIX.length);
      if (typeof name !== "string" || extraKeyParts.length > 0 || !name.includes("@")) return [];
      return group === undefined || groupOfName(name) === group ? [storedValue(name, entry)] : [];
    });
  };
  const store: RecordStore = {
    name: "kv",
    address,
    recordsOnly: true,
    revision: () => Promise.resolve(undefined),
    renewals: () => Promise.resolve(new Map()),
    list: listStoredValues,
    read: async (_kind, name) =>
      (await listStoredValues(undefined)).find((value) => value.name === name)?.read(),
    async write(_kind, { name, bytes, ttl }) {
      const expireIn = Math.ceil(ttl) + FORGET_AFTER;
      await access.run("be written to", (kv) => kv.set([...PREFIX, name], bytes, { expireIn }));
    },
    remove: (name) => access.run("be written to", (kv) => kv.delete([...PREFIX, name])),
    locate: (name) => [...PREFIX, name].join("/"),
    close: () => access.close(),
  };
  return createPolledRegistry(new StoredRecords({ store, clock, platform, log }), { clock, poll, log });
}

/**
 * Returns the runtime directory that earlier releases use, or `undefined` if the directory is missing or belongs to
 * another user.
 */
async function formerDirectory(platform: Platform): Promise<string | undefined> {
  const path = platform.formerRuntimeDirectory;
  const fileInfo = path ? await platform.files?.stat(path).catch((): undefined => undefined) : undefined;
  return fileInfo !== undefined && fileInfo.owner === platform.uid ? path : undefined;
}

/** The plugin for `--registry kv`. Its address is a file, or the URL of a remote KV. */
export default definePlugin({
  kind: "registry",
  name: "kv",
  create({ address, system, log }) {
    const { openDenoKv } = system.platform;
    if (openDenoKv === undefined) throw new Error("this runtime has no Deno KV");
    return kvRegistry({ system, log, kv: openDenoKv, ...(address === undefined ? {} : { address }) });
  },
});
