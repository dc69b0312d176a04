/**
 * Helpers that locate a file among the folders and packages of a workspace.
 *
 * @module
 */

import { existsSync, readFileSync, realpathSync } from "node:fs";
import { dirname, isAbsolute, join, relative, sep } from "node:path";

const MANIFEST_FILE_NAMES = ["package.json", "deno.json", "deno.jsonc"];

/** Returns whether a path is the given folder, or is below that folder. */
export function isInside(path: string, folder: string): boolean {
  const relativePath = relative(folder, path);
  return relativePath.split(sep)[0] !== ".." && !isAbsolute(relativePath);
}

/** Returns the folders that contain a path, the nearest first. */
export function foldersAbove(path: string): readonly string[] {
  const folder = dirname(path);
  return folder === path ? [] : [folder, ...foldersAbove(folder)];
}

/** Returns the root folder of the package that contains a file. */
export function packageFolderOf(file: string): string | undefined {
  return foldersAbove(file).find((folder) =>
    MANIFEST_FILE_NAMES.some((name) => existsSync(join(folder, name)))
  );
}

/**
 * Returns whether a real path belongs to an installed package. Workspace packages do not count, because `node_modules`
 * has only symbolic links to them.
 */
export function isInNodeModules(path: string): boolean {
  return path.split(sep).includes("node_modules");
}

/** Resolves the symbolic links in a path. The path of a missing file is returned unchanged. */
export function realPath(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return path;
  }
}

/**
 * Returns the folder of a file's package, and the folders of the workspace packages on which that package depends,
 * directly or indirectly.
 */
export function linkedPackageFoldersOf(file: string): readonly string[] {
  const packageFolders = new Set([packageFolderOf(file) ?? dirname(file)]);
  for (const folder of packageFolders) {
    const manifestPath = join(folder, "package.json");
    for (const dependencyName of dependenciesIn(manifestPath)) {
      const candidatePaths = foldersAbove(manifestPath).map((ancestorFolder) =>
        join(ancestorFolder, "node_modules", dependencyName)
      );
      const installedPath = candidatePaths.find((candidate) => existsSync(candidate));
      if (installedPath !== undefined && !isInNodeModules(realPath(installedPath))) {
        packageFolders.add(realPath(installedPath));
      }
    }
  }
  return [...packageFolders];
}

function dependenciesIn(manifestPath: string): readonly string[] {
  try {
    const { dependencies = {} } = JSON.parse(readFileSync(manifestPath, "utf8"));
    return Object.keys(dependencies).filter((name) => name !== "@muon/muon");
  } catch {
    return []; // Ignore a broken manifest, because the runtime reports it.
  }
}
