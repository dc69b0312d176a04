/**
 * Packs muon with the mark `published`, and publishes that file. The arguments go to `npm publish`.
 *
 * @module
 */

import { spawnSync } from "node:child_process";
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { ROOT } from "../runtimes.ts";
import { runNpm } from "./run.ts";

// Pack outside of the checkout, so that no marked file is left that could be installed by its path.
const folder = await mkdtemp(join(tmpdir(), "muon-publish-"));
try {
  process.env.PUBLISH_MUON = "true";
  await runNpm(["pack", "--pack-destination", folder], ROOT);
  const [tarball] = await readdir(folder);
  // Give npm the terminal, because it may ask for a one-time password.
  const { status } = spawnSync("npm", [
    "publish",
    `./${tarball}`,
    "--access=public",
    ...process.argv.slice(2),
  ], {
    cwd: folder,
    stdio: "inherit",
    shell: process.platform === "win32",
  });
  process.exitCode = status ?? 1;
} finally {
  await rm(folder, { recursive: true, force: true });
}
