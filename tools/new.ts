/**
 * `muon new` for a fresh clone, on Bun or Node: `node CLONE/tools/new.ts NAME`. It builds the clone first, because Node
 * cannot run the source, and so that the project gets its own copy of the package.
 *
 * @module
 */

import { spawnSync } from "node:child_process";
import process from "node:process";
import { fileURLToPath } from "node:url";

function run(path: string, args: readonly string[]): void {
  const file = fileURLToPath(new URL(path, import.meta.url));
  const { status } = spawnSync(process.execPath, [file, ...args], { stdio: "inherit" });
  if (status !== 0) process.exit(status ?? 1);
}

console.error("Building muon, which takes about a minute.");
run("npm/lifecycle.mjs", ["build"]);
run("../dist/bin/muon.mjs", ["new", ...process.argv.slice(2)]);
