/**
 * The versions of Node that muon supports.
 *
 * @module
 */

/**
 * Throws if this version of Node is too old.
 *
 * @param version The version, as in `process.versions.node`.
 * @throws {Error} If the version is not supported. The message names it.
 */
export function checkNode(version: string): void {
  if (parseInt(version) < 26) throw new Error(`muon needs Node 26 or later: this is Node ${version}`);
}
