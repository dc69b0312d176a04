/**
 * The default directory of the `file` registry.
 *
 * @module
 */

import type { Platform } from "./platform.ts";

/** Returns the registry's directory, which all processes of one user share. */
export function registryDirectory({ runtimeDirectory }: Pick<Platform, "runtimeDirectory">): string {
  return `${runtimeDirectory}/muon/registry`;
}
