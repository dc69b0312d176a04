/**
 * Lists the files of the project.
 *
 * @module
 */

import { readdir } from "node:fs/promises";
import { join, relative, sep } from "node:path";

/** Returns the sorted paths of all files below a folder, except those that are installed, built or in hidden folders. */
export async function filesIn(folder: string): Promise<string[]> {
  const found: string[] = [];
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    const path = join(folder, entry.name);
    if (!entry.isDirectory()) found.push(path);
    else if (!/^(\..*|node_modules|dist)$/.test(entry.name)) found.push(...await filesIn(path));
  }
  return found.sort();
}

/** Returns the files of {@link filesIn} as paths from that folder, with `/`. */
export async function pathsIn(folder: string): Promise<string[]> {
  return (await filesIn(folder)).map((path) => relative(folder, path).split(sep).join("/"));
}
