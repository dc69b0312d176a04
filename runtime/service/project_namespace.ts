/**
 * Refuses a process that belongs to a project, but has no namespace. It would use other services and other data than
 * the project. A process belongs to the project around its working directory, and to that around its entry file.
 *
 * @module
 */

import type { Settings } from "../config/settings.ts";
import type { ConnectOptions } from "../config/options.ts";
import type { Inodes, Platform } from "../base/system/platform.ts";
import { StartError } from "../base/system/start_error.ts";

/** The name of the project file. */
export const PROJECT_FILE = "muon.json";

/**
 * @param process `options` already have the values of `settings`.
 * @throws {StartError} If the process has no namespace, and its project has one.
 * @throws {UsageError} If the process has no namespace, and its project's file has a syntax error.
 */
export async function checkProjectNamespace(
  platform: Platform & Inodes,
  { options, settings }: { readonly options: ConnectOptions; readonly settings: Settings },
): Promise<void> {
  // `--namespace=` asks for no namespace. A sandbox and a Worker have their own data.
  if (
    (options.namespace ?? options.sandbox ?? options.worker) !== undefined || "namespace" in settings.options
  ) return;
  for (const folder of [".", platform.entryFolder?.()]) {
    const path = folder === undefined ? undefined : nearestProjectFile(folder, platform);
    if (path !== undefined) await refuseNamespaceIn(path, platform);
  }
}

async function refuseNamespaceIn(path: string, { files }: Platform): Promise<void> {
  const bytes = await files?.read(path);
  if (bytes === undefined) return;
  const { parseConfig } = await import("../config/config_formats.ts");
  const { namespace } = await parseConfig(bytes, { path, what: path });
  if (typeof namespace !== "string" || namespace === "") return;
  throw new StartError(
    `This process has no namespace, so it would see neither the services nor the data of the project in ${path}. ` +
      `Pass { namespace: ${JSON.stringify(namespace)} }, or set MUON_NAMESPACE. ` +
      "For data without a namespace, start a service with --namespace=, and keep a client outside of the project",
  );
}

/** Returns the path of the project file in a folder, or in the nearest folder above it. */
function nearestProjectFile(start: string, { inodeOf, files }: Platform & Inodes): string | undefined {
  try {
    if (files?.absolute === undefined || inodeOf?.(start) === undefined) return undefined;
    for (let folder = `${start}/`, below = ""; files.absolute(`${folder}.`) !== below; folder += "../") {
      if (inodeOf(folder + PROJECT_FILE) !== undefined) return files.absolute(folder + PROJECT_FILE);
      below = files.absolute(`${folder}.`);
    }
  } catch {
    // A folder that is deleted, or that this user cannot enter, is not the user's project.
  }
  return undefined;
}
