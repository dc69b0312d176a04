/**
 * The versions of Node and Bun that muon supports.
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

/** As {@link checkNode}, for a version of Bun. */
export function checkBun(version: string): void {
  if (/^(0\.|1\.[0-3]\.|1\.4\.[0-3](?!\d))/.test(version)) {
    throw new Error(`muon needs Bun 1.4.4 or later: this is Bun ${version}. Run: bun upgrade`);
  }
}
