/**
 * Recognizes the early releases of Bun 1.4, which need workarounds.
 *
 * @module
 */

import process from "node:process";

/** Whether the runtime is Bun 1.4 in a release older than `fixed`, which is the release that fixed some fault. */
export function isBunBefore(fixed: `1.4.${number}`): boolean {
  const { bun = "" } = process.versions;
  const patchOf = (version: string): number => parseInt(version.slice("1.4.".length));
  return bun.startsWith("1.4.") && patchOf(bun) < patchOf(fixed);
}
