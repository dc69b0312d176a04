/**
 * What the registries `denokv` and `kv` share: where their store is, and how its entries are read.
 *
 * @module
 */

import type { DenoKvEntry, DenoKvStore } from "../../system/kv_store.ts";
import { type Logger, redact, SILENT } from "../../system/log.ts";
import type { Inodes, System } from "../../system/platform.ts";
import { PrivateDirectory } from "../private_directory.ts";
import type { StoredValue } from "../stored/record_store.ts";
import { KvAccess, type KvAccessOptions } from "./access.ts";

/** A cleaner of the temporary directory deletes each of SQLite's files by its own age. */
const ENDINGS = ["", "-wal", "-shm"];

/** Options of `createDenoKvRegistry`. */
export interface DenoKvRegistryOptions {
  /** Clock, random numbers and the machine. */
  readonly system: Pick<System, "clock" | "random" | "platform">;
  /**
   * An open store, which the registry does not close, or a function that opens the store at an address. It is called
   * when the store is first needed, and the registry closes that store.
   */
  readonly kv: DenoKvStore | ((address: string) => Promise<DenoKvStore>);
  /**
   * Path of the KV file, or URL of a remote KV.
   * @default {`${platform.runtimeDirectory}/muon/denokv/registry.db`, in a directory that must be the user's own}
   */
  readonly address?: string;
  /** Keeps its nodes apart from those of other namespaces. @default {none} */
  readonly namespace?: string | undefined;
  /** Time between two polls while somebody watches, in ms: KV does not report the changes of other processes. @default {1000} */
  readonly poll?: number;
  /** Longest time for one read or write, including retries on a locked database, in ms. @default {10000} */
  readonly timeout?: number;
  /** Logs records that are skipped, and a store that cannot be read. @default {no log} */
  readonly log?: Logger;
}

/** Where the default file of a registry is. */
interface Place {
  /** Name of the registry. */
  readonly name: string;
  /** Replaces the platform's runtime directory. */
  readonly below?: string | undefined;
}

/** Returns the access to a registry's store, and its address for messages. */
export function accessOf(
  options: DenoKvRegistryOptions,
  place: Place,
): { readonly address: string; readonly access: KvAccess } {
  const { system, kv, timeout, log = SILENT } = options;
  const { address, prepare, identify } = placeOf(options, { ...place, log });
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
  return { address: redact(address), access };
}

/** Where the store is, and what must be done before it is opened there. */
function placeOf(
  { system: { platform }, kv, address }: DenoKvRegistryOptions,
  { name, below, log }: Place & { readonly log: Logger },
): Pick<KvAccessOptions, "address" | "identify"> & { readonly prepare?: () => Promise<unknown> } {
  const { inodeOf } = platform as Inodes;
  // A user's own function is called only once, and a relative path may name another file later.
  if (address && kv === platform.openDenoKv && inodeOf && /^([a-z]:)?[\\/]/i.test(address)) {
    const identityOf = (end: string): Promise<string | undefined> =>
      // The store may work although this process may not look at its files.
      Promise.resolve(address + end).then(inodeOf).then((inode) => inode?.toString(), (): undefined =>
        undefined);
    return { address, identify: () => Promise.all(ENDINGS.map(identityOf)) };
  }
  if (address !== undefined || typeof kv !== "function") return { address: address ?? "(given)" };
  const { files, uid } = platform;
  const runtimeDirectory = below ?? platform.runtimeDirectory;
  if (files === undefined) {
    throw new TypeError(
      `The ${name} registry wants an address here: ${platform.runtime} has no files, so give the URL of a remote KV`,
    );
  }
  const path = `${runtimeDirectory}/muon/${name}`;
  const above = [runtimeDirectory, `${runtimeDirectory}/muon`];
  const directory = new PrivateDirectory({ registry: name, path, above, files, uid, log });
  const identify = (): Promise<(string | undefined)[]> =>
    Promise.all(
      ENDINGS.map(async (end) => (await files.stat(`${path}/registry.db${end}`))?.identity),
    );
  return { address: `${path}/registry.db`, prepare: () => directory.prepare(), identify };
}

/** Returns the record in an entry. */
export function storedValue(name: string, { value, versionstamp }: DenoKvEntry): StoredValue {
  const stamp = versionstamp ?? undefined;
  return value instanceof Uint8Array
    ? { name, stamp, read: () => Promise.resolve(value) }
    : { name, stamp, unfit: "it holds no bytes", read: () => Promise.resolve(undefined) };
}
