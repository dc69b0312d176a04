/**
 * Builds the package as it is published.
 *
 * @module
 */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cp, readdir } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { ROOT } from "../../tools/runtimes.ts";
import { spawnOn } from "../processes.ts";

/** Builds and packs muon in an empty folder. Returns the name of the tarball in it. */
export async function packMuon(folder: string): Promise<string> {
  const home = join(folder, "package");
  for (const file of ["package.json", "README.md", "LICENSE", "CHANGELOG.md", "docs"]) {
    await cp(join(ROOT, file), join(home, file), { recursive: true });
  }
  await using build = spawnOn("deno", "tools/build.ts", { args: [join(home, "dist")] });
  assert.equal(await build.exited, 0, build.stdout);
  await promisify(execFile)("npm", ["pack", "--ignore-scripts", "--pack-destination", folder], { cwd: home });
  return (await readdir(folder)).find((name) => name.endsWith(".tgz"))!;
}
