/**
 * Code that the `denokv` and `kv` registries share: locating their store, and reading its entries.
 *
 * @module
 */

import type { DenoKvEntry, DenoKvStore } from "../../base/system/kv_store.ts";
import { type Logger, SILENT } from "../../base/log/log.ts";
import { redactCredentials } from "../../base/log/redact.ts";
import type { Inodes, System } from "../../base/system/platform.ts";
import { PrivateDirectory } from "../internal/private_directory.ts";
import type { StoredValue } from "../stored/record_store.ts";
import { KvAccess, type KvAccessOptions } from "./access.ts";

/**
 * The suffixes of SQLite's files. Each file is checked separately, because a cleaner of the temporary directory deletes
 * each file by its own age.
 */
const SQLITE_FILE_SUFFIXES = ["", "-wal", "-shm"];

/** Options of `createDenoKvRegistry`. */
export interface DenoKvRegistryOptions {
  /** Clock, random numbers and the platform. */
  readonly system: Pick<System, "clock" | "random" | "platform">;
  /**
   * Either an open store, or a function that opens the store at an address. The registry does not close a store that is
   * passed in. The function is called when the store is first needed, and the registry closes the store that it
   * returns.
   */
  readonly kv: DenoKvStore | ((address: string) => Promise<DenoKvStore>);
  /**
   * Path of the KV file, or URL of a remote KV.
   * @default {`${platform.runtimeDirectory}/muon/denokv/registry.db`, in a directory that must be the user's own}
   */
  readonly address?: string;
  /** Separates the registry's nodes from the nodes of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /**
   * Time between two polls while a watch is active, in ms. Polling is needed because KV does not report changes by
   * other processes. @default {1000}
   */
  readonly poll?: number;
  /** Longest time for one read or write, including retries on a locked database, in ms. @default {10000} */
  readonly timeout?: number;
  /** Logs records that are skipped, and a store that cannot be read. @default {no log} */
  readonly log?: Logger;
}

/** Returns the object through which a registry accesses its store, and the store's address for messages. */
export function accessOf(
  options: DenoKvRegistryOptions,
  name: string,
): { readonly address: string; readonly access: KvAccess } {
  const { system, kv, timeout, log = SILENT } = options;
  const { address, prepare, identify } = locateStore(options, { name, log });
  const access = new KvAccess({
    system,
    address,
    log,
    identify,
    timeout: timeout ?? 10_000,
    ...(typeof kv === "function"
      ? {
        open: async () => {
          await prepare?.();
          return await kv(address);
        },
      }
      : { store: kv }),
  });
  return { address: redactCredentials(address), access };
}

/** Returns the address of the store, and what must be done before the store is opened. */
function locateStore(
  { system: { platform }, kv, address }: DenoKvRegistryOptions,
  { name, log }: { readonly name: string; readonly log: Logger },
): Pick<KvAccessOptions, "address" | "identify"> & { readonly prepare?: () => Promise<unknown> } {
  const { inodeOf } = platform as Inodes;
  // Detect replaced files only for the platform's own open function and an absolute path. A user's function is called
  // only once, and a relative path may later refer to another file.
  if (address && kv === platform.openDenoKv && inodeOf && /^([a-z]:)?[\\/]/i.test(address)) {
    const identityOf = (suffix: string): Promise<string | undefined> =>
      // Ignore errors: the store may work even though this process is not allowed to inspect its files.
      Promise.resolve(address + suffix).then(inodeOf).then((inode) => inode?.toString(), (): undefined =>
        undefined);
    return { address, identify: () => Promise.all(SQLITE_FILE_SUFFIXES.map(identityOf)) };
  }
  if (address !== undefined || typeof kv !== "function") return { address: address ?? "(given)" };
  const { files, uid, runtimeDirectory } = platform;
  if (files === undefined) {
    throw new TypeError(
      `The ${name} registry wants an address here: ${platform.runtime} has no files, so give the URL of a remote KV`,
    );
  }
  const path = `${runtimeDirectory}/muon/${name}`;
  const parentDirectories = [runtimeDirectory, `${runtimeDirectory}/muon`];
  const directory = new PrivateDirectory({ registry: name, path, above: parentDirectories, files, uid, log });
  const identify = (): Promise<(string | undefined)[]> =>
    Promise.all(
      SQLITE_FILE_SUFFIXES.map(async (suffix) =>
        (await files.stat(`${path}/registry.db${suffix}`))?.identity
      ),
    );
  return { address: `${path}/registry.db`, prepare: () => directory.prepare(), identify };
}

/** Converts a KV entry to a stored registry record. */
export function storedValue(name: string, { value, versionstamp }: DenoKvEntry): StoredValue {
  const stamp = versionstamp ?? undefined;
  return value instanceof Uint8Array
    ? { name, stamp, read: () => Promise.resolve(value) }
    : { name, stamp, unfit: "it holds no bytes", read: () => Promise.resolve(undefined) };
}
