/**
 * Installs the tools of the site into `tools/site/node_modules`. They have their own TypeScript, because TypeDoc needs
 * the compiler's API of version 6.
 *
 * @module
 */

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { runNpm } from "../npm/run.ts";
import { difference } from "../setup.ts";

/**
 * Runs `npm ci` in a folder, unless it has the packages of its lock file.
 *
 * @throws {Error} If npm fails.
 */
export async function installTools(folder: string): Promise<void> {
  const lock = async (path: string) => JSON.parse(await readFile(join(folder, path), "utf8"));
  const installed = await lock("node_modules/.package-lock.json").catch((): undefined => undefined);
  if (
    installed !== undefined &&
    difference(await lock("package-lock.json"), installed) === undefined
  ) return;
  console.error("Installing what tools/site/package-lock.json pins, by npm ci.");
  await runNpm(["ci", "--ignore-scripts", "--no-audit", "--no-fund"], folder);
}
