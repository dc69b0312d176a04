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

const PROJECT_FILE = "muon.json";

/** @param options The options of the process, with the values of `settings` applied. */
export async function warnOfProject(
  platform: Platform & Inodes,
  { options, settings, log }: {
    readonly options: ConnectOptions;
    readonly settings: Settings;
    readonly log: Logger;
  },
): Promise<void> {
  // Do not warn if `--namespace=` explicitly asks for no namespace, or in a sandbox or with a Worker, which have their
  // own data.
  if (
    (options.namespace ?? options.sandbox ?? options.worker) !== undefined || "namespace" in settings.options
  ) return;
  // Ignore a file that cannot be read, because the `muon` command reports that.
  const namespace = await namespaceInFile(platform).catch((): undefined => undefined);
  if (typeof namespace !== "string" || !isNamespace(namespace)) return;
  log.warn(
    `this process has no namespace, so it sees neither the services nor the data of the project in ${PROJECT_FILE}. ` +
      `Pass { namespace: "${namespace}" }, or set MUON_NAMESPACE`,
  );
}

async function namespaceInFile({ inodeOf, files }: Platform & Inodes): Promise<unknown> {
  const bytes = inodeOf?.(PROJECT_FILE) === undefined ? undefined : await files?.read(PROJECT_FILE);
  return bytes && JSON.parse(new TextDecoder().decode(bytes)).namespace;
}
