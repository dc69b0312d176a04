/**
 * Lets a copy of the project run on Hono 4. The checkout has Hono 5 as `hono`, and Hono 4 as `hono-4`.
 *
 * @module
 */

import { mkdir, readdir, symlink } from "node:fs/promises";
import { join } from "node:path";
import { ROOT } from "./runtimes.ts";

/** Gives a folder a `node_modules` with links to the checkout's packages, in which `hono` is Hono 4. */
export async function linkPackagesWithHono4(folder: string): Promise<void> {
  const [installed, linked] = [join(ROOT, "node_modules"), join(folder, "node_modules")];
  await mkdir(linked);
  for (const entry of await readdir(installed, { withFileTypes: true })) {
    if (entry.isFile()) continue;
    const target = entry.name === "hono" ? "hono-4" : entry.name;
    await symlink(join(installed, target), join(linked, entry.name), "junction");
  }
}
