/**
 * Runs tests with other versions of packages than the checkout has.
 *
 * @module
 */

import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { ROOT } from "../../tools/runtimes.ts";
import { npmProject } from "../../tools/servers/install.ts";
import { spawnOn } from "./processes.ts";
import { copySources } from "./package.ts";

/** Runs test files on Bun, in a copy of the sources that has these versions of packages. */
export async function assertPassWith(
  versions: Readonly<Record<string, string>>,
  files: readonly string[],
): Promise<void> {
  const copy = await mkdtemp(join(tmpdir(), "muon-version-"));
  try {
    await copySources(copy);
    const installed = join(ROOT, "node_modules");
    const others = join(npmProject(versions), "node_modules");
    for (const entry of await readdir(installed)) {
      const isScope = entry.startsWith("@");
      const names = isScope
        ? (await readdir(join(installed, entry))).map((name) => `${entry}/${name}`)
        : [entry];
      for (const name of names) {
        const link = join(copy, "node_modules", name);
        await mkdir(dirname(link), { recursive: true });
        await symlink(join(name in versions ? others : installed, name), link, "junction");
      }
    }
    const args = [...files, "--runtime=bun", "--jobs=1"];
    await using tests = spawnOn("deno", join(copy, "tools", "test", "main.ts"), { args, cwd: copy });
    assert.equal(await tests.exited, 0, tests.stdout + tests.stderr);
    assert.match(tests.stdout, /^[1-9]\d* passed, 0 failed/m);
  } finally {
    await rm(copy, { recursive: true, force: true });
  }
}
