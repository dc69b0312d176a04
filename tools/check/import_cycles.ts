/**
 * Finds files that import each other, directly or through others. Imports of types count, too: to understand one file
 * of a cycle, you have to read them all.
 *
 * @module
 */

import { readdir, readFile } from "node:fs/promises";
import { dirname, join, relative, sep } from "node:path";

/** Import and export declarations from relative paths. `import()` is left out: it runs later, if at all. */
const IMPORTS = /^(?:import|export)\s[^;"']*?\sfrom\s+"(\.[^"]+)";|^import\s+"(\.[^"]+)";/gm;

/**
 * Finds circular imports in some folders.
 *
 * @param root The project's root.
 * @param folders Folders and files to read, from the root.
 * @returns One list of files for each cycle. The first file is repeated at the end.
 */
export async function importCycles(root: string, folders: readonly string[]): Promise<string[][]> {
  const graph = new Map<string, readonly string[]>();
  for (const file of await sourcesOf(root, folders)) {
    const text = await readFile(join(root, file), "utf8");
    const targets = [...text.matchAll(IMPORTS)].map(([, named, bare]) => named ?? bare!);
    graph.set(file, targets.map((target) => posix(join(dirname(file), target))));
  }
  return cyclesOf(graph);
}

/** Returns the cycles of a graph, each once. */
export function cyclesOf(graph: ReadonlyMap<string, readonly string[]>): string[][] {
  const found: string[][] = [];
  const done = new Set<string>();
  const path: string[] = [];
  const visit = (file: string): void => {
    const at = path.indexOf(file);
    if (at >= 0) found.push([...path.slice(at), file]);
    if (at >= 0 || done.has(file)) return;
    path.push(file);
    for (const target of graph.get(file) ?? []) visit(target);
    path.pop();
    done.add(file);
  };
  for (const file of graph.keys()) visit(file);
  return found;
}

async function sourcesOf(root: string, folders: readonly string[]): Promise<string[]> {
  const files: string[] = [];
  for (const folder of folders) {
    if (folder.endsWith(".ts")) files.push(folder);
    else {
      for (const entry of await readdir(join(root, folder), { recursive: true, withFileTypes: true })) {
        if (!entry.isFile() || !entry.name.endsWith(".ts") || entry.name.endsWith("_test.ts")) continue;
        if (entry.parentPath.includes("node_modules")) continue;
        files.push(posix(relative(root, join(entry.parentPath, entry.name))));
      }
    }
  }
  return files;
}

function posix(path: string): string {
  return path.split(sep).join("/");
}
