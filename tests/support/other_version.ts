/**
 * Runs tests with another version of a package than the checkout has.
 *
 * @module
 */

import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ROOT } from "../../tools/runtimes.ts";
import { fromNpm } from "../../tools/servers/install.ts";
import { spawnOn } from "./processes.ts";
import { copySources } from "./package.ts";

/**
 * Runs test files on Bun, in a copy of the sources that has that version.
 *
 * @param name A package without a scope.
 */
export async function assertPassWith(name: string, version: string, files: readonly string[]): Promise<void> {
  const copy = await mkdtemp(join(tmpdir(), "muon-version-"));
  try {
    await copySources(copy);
    const installed = join(ROOT, "node_modules");
    await mkdir(join(copy, "node_modules"));
    for (const entry of await readdir(installed)) {
      const source = entry === name ? fromNpm(`${name}@${version}`) : installed;
      await symlink(join(source, entry), join(copy, "node_modules", entry), "junction");
    }
    const args = [...files, "--runtime=bun", "--jobs=1"];
    await using tests = spawnOn("deno", join(copy, "tools", "test", "main.ts"), { args, cwd: copy });
    assert.equal(await tests.exited, 0, tests.stdout + tests.stderr);
    assert.match(tests.stdout, /^[1-9]\d* passed, 0 failed/m);
  } finally {
    await rm(copy, { recursive: true, force: true });
  }
}
