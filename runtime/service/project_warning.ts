/**
 * Warns if a process runs in the folder of a project, but outside of the project's namespace.
 *
 * @module
 */

import type { Settings } from "../config/flags.ts";
import type { ConnectOptions } from "../config/options.ts";
import type { Logger } from "../system/log.ts";
import { isNamespace } from "../system/namespace.ts";
import type { Inodes, Platform } from "../system/platform.ts";

const FILE = "muon.json";

/** @param options The options of the process, with its `settings` applied. */
export async function warnOfProject(
  platform: Platform & Inodes,
  { options, settings, log }: {
    readonly options: ConnectOptions;
    readonly settings: Settings;
    readonly log: Logger;
  },
): Promise<void> {
  // `--namespace=` asks for no namespace. A sandbox and a Worker have their own data.
  if (
    (options.namespace ?? options.sandbox ?? options.worker) !== undefined || "namespace" in settings.options
  ) return;
  // The `muon` command reports a file that cannot be read.
  const namespace = await namespaceInFile(platform).catch((): undefined => undefined);
  if (typeof namespace !== "string" || !isNamespace(namespace)) return;
  log.warn(
    `this process has no namespace, so it sees neither the services nor the data of the project in ${FILE}. ` +
      `Pass { namespace: "${namespace}" }, or set MUON_NAMESPACE`,
  );
}

async function namespaceInFile({ inodeOf, files }: Platform & Inodes): Promise<unknown> {
  const bytes = inodeOf?.(FILE) === undefined ? undefined : await files?.read(FILE);
  return bytes && JSON.parse(new TextDecoder().decode(bytes)).namespace;
}
