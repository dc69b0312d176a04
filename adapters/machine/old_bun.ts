/**
 * Recognizes the early releases of Bun 1.4, which need workarounds.
 *
 * @module
 */

import process from "node:process";

/** Whether this is a release of Bun 1.4 before the one that has fixed a fault. */
export function isBunBefore(fixed: `1.4.${number}`): boolean {
  const { bun = "" } = process.versions;
  const patchOf = (version: string): number => parseInt(version.slice("1.4.".length));
  return bun.startsWith("1.4.") && patchOf(bun) < patchOf(fixed);
}
