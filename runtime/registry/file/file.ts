/**
 * The `file` registry: a directory of records, for the processes of one user on one host.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { type Logger, SILENT } from "../../base/log/log.ts";
import type { System } from "../../base/system/platform.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import { createPolledRegistry } from "../internal/polled.ts";
import type { Registry } from "../registry.ts";
import { StoredRecords } from "../stored/stored.ts";
import { definePlugin, type Plugin } from "../../plugin/plugin.ts";
import { registryDirectory } from "../../base/system/registry_directory.ts";
import type { SeesNamespaces } from "../../base/system/namespace.ts";
import { hasRecordsBeside, RecordDirectory } from "./directory.ts";

/** Options of {@link createFileRegistry}. */
export interface FileRegistryOptions {
  /** Time and the machine. */
  readonly system: Pick<System, "clock" | "platform">;
  /**
   * The directory. It must belong to the user and have mode 0700; it is created if it is missing.
   * @default {`${platform.runtimeDirectory}/muon/registry`}
   */
  readonly directory?: string;
  /** Its records are in the folder `@NAMESPACE` of the directory. @default {none} */
  readonly namespace?: string | undefined;
  /** Time between two polls while somebody watches, in ms, for file systems that report no changes. @default {1000} */
  readonly poll?: number;
  /** Logs files that are skipped or removed, and a directory that cannot be read. @default {no log} */
  readonly log?: Logger;
}

/**
 * A registry in a directory: one file for each node, written when it registers. Renewals are written beside them, where
 * nobody watches, so that idle processes cost each other nothing. A process reads only the services that it asks for or
 * watches: when the system tells of a change, and every `poll` ms.
 *
 * A node whose process has ended is gone at once. Where the system does not tell that (another container; Deno without
 * `--allow-all`), and for a process that hangs, its time to live decides. Files that are not the registry's are skipped,
 * logged once, and never touched.
 *
 * Disposing it ends its watches. Registered nodes expire: deregister them first.
 *
 * @throws {MuonError} `unimplemented`, where the runtime has no files.
 * @throws {RangeError} If `poll` is not above 0 and finite.
 *
 * @example
 * ```ts
 * await using registry = createFileRegistry({ system });
 * await registry.register(record, { ttl: 60_000 });
 * for await (const event of registry.watch({ service: "greeter" })) console.log(event.type);
 * ```
 */
export function createFileRegistry(options: FileRegistryOptions): Registry {
  checkOptionNames(options, {
    names: ["system", "directory", "namespace", "poll", "log"],
    of: "createFileRegistry",
    takesMore: true,
  });
  const { system: { clock, platform }, directory, namespace, poll, log = SILENT } = options;
  const { files, uid, processes } = platform;
  if (files === undefined) {
    throw new MuonError(
      "unimplemented",
      `The file registry needs files, and ${platform.runtime} has none: choose another with --registry`,
      { id: "muon.registry" },
    );
  }
  const recordsIn = (path: string, above: readonly string[]): StoredRecords => {
    const place = namespace === undefined
      ? { path, above }
      : { path: `${path}/@${namespace}`, above: [...above, path], address: path };
    const watchOpensFiles = platform.runtime === "deno";
    const store = new RecordDirectory({ ...place, files, uid, clock, log, watchOpensFiles });
    return new StoredRecords({ store, clock, platform, processes, log });
  };
  const records = directory === undefined
    ? recordsIn(registryDirectory(platform), [platform.runtimeDirectory, `${platform.runtimeDirectory}/muon`])
    : recordsIn(directory, []);
  const registry = createPolledRegistry(records, { namespace, clock, poll, log });
  const root = directory ?? registryDirectory(platform);
  const sees: SeesNamespaces = { hasOtherNamespaces: () => hasRecordsBeside(namespace, { root, files }) };
  return Object.assign(registry, sees);
}

/** `--registry file`; the address is its directory. */
export default definePlugin({
  kind: "registry",
  name: "file",
  namespaces: true,
  create: ({ address: directory, namespace, system, log }) =>
    createFileRegistry({ system, log, namespace, ...(directory === undefined ? {} : { directory }) }),
}) as Plugin<"registry", Record<never, never>>;
