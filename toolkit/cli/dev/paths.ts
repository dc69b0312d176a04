/**
 * Where a file lies in a workspace.
 *
 * @module
 */

import { existsSync, readFileSync, realpathSync } from "node:fs";
import { dirname, isAbsolute, join, relative, sep } from "node:path";

const MANIFESTS = ["package.json", "deno.json", "deno.jsonc"];

/** Whether a path is a folder itself, or below that folder. */
export function isInside(path: string, folder: string): boolean {
  const way = relative(folder, path);
  return way.split(sep)[0] !== ".." && !isAbsolute(way);
}

/** Returns the folders that contain a path, the nearest first. */
export function foldersAbove(path: string): readonly string[] {
  const folder = dirname(path);
  return folder === path ? [] : [folder, ...foldersAbove(folder)];
}

/** Returns the folder of a file's package. */
export function packageOf(file: string): string | undefined {
  return foldersAbove(file).find((folder) => MANIFESTS.some((name) => existsSync(join(folder, name))));
}

/** Whether a real path belongs to an installed package. The packages of a workspace are only linked there. */
export function isInstalled(path: string): boolean {
  return path.split(sep).includes("node_modules");
}

/** Resolves the links in a path. The path of a missing file stays as it is. */
export function realPath(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return path;
  }
}

/** Returns the folders of a file's package, and of the workspace packages that it depends on, also indirectly. */
export function linkedPackages(file: string): readonly string[] {
  const found = new Set([packageOf(file) ?? dirname(file)]);
  for (const folder of found) {
    const manifest = join(folder, "package.json");
    for (const name of dependenciesIn(manifest)) {
      const places = foldersAbove(manifest).map((above) => join(above, "node_modules", name));
      const link = places.find((place) => existsSync(place));
      if (link !== undefined && !isInstalled(realPath(link))) found.add(realPath(link));
    }
  }
  return [...found];
}

function dependenciesIn(manifest: string): readonly string[] {
  try {
    const { dependencies = {} } = JSON.parse(readFileSync(manifest, "utf8"));
    return Object.keys(dependencies).filter((name) => name !== "@muon/muon");
  } catch {
    return []; // The runtime reports a broken manifest.
  }
}
