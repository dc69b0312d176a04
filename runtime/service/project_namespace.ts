/**
 * Refuses a process that runs in the folder of a project, but has no namespace. It would use other services and other
 * data than the project.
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
 * @throws {StartError} If the process has no namespace, and the nearest project file has one.
 * @throws {UsageError} If the process has no namespace, and that file has a syntax error.
 */
export async function checkProjectNamespace(
  platform: Platform & Inodes,
  { options, settings }: { readonly options: ConnectOptions; readonly settings: Settings },
): Promise<void> {
  // `--namespace=` asks for no namespace. A sandbox and a Worker have their own data.
  if (
    (options.namespace ?? options.sandbox ?? options.worker) !== undefined || "namespace" in settings.options
  ) return;
  const path = nearestProjectFile(platform);
  const bytes = path === undefined ? undefined : await platform.files?.read(path);
  if (path === undefined || bytes === undefined) return;
  const { parseConfig } = await import("../config/config_formats.ts");
  const { namespace } = await parseConfig(bytes, { path, what: path });
  if (typeof namespace !== "string" || namespace === "") return;
  throw new StartError(
    `This process has no namespace, so it would see neither the services nor the data of the project in ${path}. ` +
      `Pass { namespace: ${JSON.stringify(namespace)} }, or set MUON_NAMESPACE. ` +
      "For data without a namespace, start a service with --namespace=, and a client in another folder",
  );
}

/** Returns the path of the project file in the working directory, or in the nearest folder above it. */
function nearestProjectFile({ inodeOf, files }: Platform & Inodes): string | undefined {
  try {
    if (files?.absolute === undefined || inodeOf?.(".") === undefined) return undefined;
    for (let folder = "", below = ""; files.absolute(`${folder}.`) !== below; folder += "../") {
      if (inodeOf(folder + PROJECT_FILE) !== undefined) return files.absolute(folder + PROJECT_FILE);
      below = files.absolute(`${folder}.`);
    }
  } catch {
    // A folder that is deleted, or that this user cannot enter, is not the user's project.
  }
  return undefined;
}
