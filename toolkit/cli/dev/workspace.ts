/**
 * Decides which entry files a change affects.
 *
 * @module
 */

import { readFile } from "node:fs/promises";
import { basename, resolve } from "node:path";
import { type ImportGraph, importGraph, SCRIPT_FILE_PATTERN } from "./import_graph.ts";
import type { FileRuntimes } from "./file_runtime.ts";
import { FRONT_END_MARKER_PATTERN, withoutFrontEndFiles } from "./pages.ts";
import { isInside, linkedPackageFoldersOf, packageFolderOf, realPath } from "./paths.ts";
import type { Watcher } from "./watcher.ts";
import { ENV_FILES } from "./env_files.ts";

/**
 * Matches code that loads modules dynamically, which an import graph does not show. A false match only causes an
 * unnecessary restart.
 */
const DYNAMIC_LOAD_PATTERN =
  /\b(?:import|require)\((?!\s*["'][^"']*["']\s*[,)])|\b(?:Worker|fork|createRequire)\(/;

/** What an entry file depends on. */
interface EntryDependencies extends ImportGraph {
  /** Whether the entry may dynamically load files that are not in its import graph. */
  readonly mayLoadFilesDynamically: boolean;
  /** The folders of the packages that the entry uses. */
  readonly packageFolders: ReadonlySet<string>;
}

/** Options of {@link Workspace}. */
export interface WorkspaceOptions {
  /** The working directory, which the watcher already watches. */
  readonly folder: string;
  /** Arguments of the runtime. */
  readonly runtimeArgs: readonly string[];
  /** Chooses the runtime of each entry. @default {the runtime of this process} */
  readonly runtimes?: FileRuntimes;
}

/** Tracks what the entry files import, and adds those files to the watcher. */
export class Workspace {
  readonly #watcher: Watcher;
  readonly #options: WorkspaceOptions;
  readonly #dependenciesByEntry = new Map<string, Promise<EntryDependencies>>();

  constructor(watcher: Watcher, options: WorkspaceOptions) {
    this.#watcher = watcher;
    this.#options = options;
  }

  /**
   * Reads the imports of entry files again. Call this when their processes start; the start does not have to wait for
   * the result.
   *
   * @throws {CommandError} If the file system fails.
   */
  async track(entryFiles: readonly string[]): Promise<void> {
    const { folder: workingFolder } = this.#options;
    const readAt = Date.now();
    for (const entryFile of entryFiles) {
      this.#dependenciesByEntry.set(entryFile, dependenciesOf(entryFile, this.#options));
    }
    const allDependencies = await Promise.all(
      entryFiles.map((entryFile) => this.#dependenciesByEntry.get(entryFile)!),
    );
    const isSeparateFromWorkingFolder = (otherFolder: string): boolean =>
      !isInside(otherFolder, workingFolder) && !isInside(workingFolder, otherFolder);
    await this.#watcher.add({
      files: [...new Set([...entryFiles, ...allDependencies.flatMap(({ files }) => [...files])])],
      folders: [...new Set(allDependencies.flatMap(({ packageFolders }) => [...packageFolders]))]
        .filter(
          isSeparateFromWorkingFolder,
        ),
    }, readAt);
  }

  /** Returns a file with a syntax error among the imports of an entry, if there is one. */
  async brokenFile(entryFile: string): Promise<string | undefined> {
    return (await this.#dependenciesByEntry.get(entryFile))?.brokenFile;
  }

  /**
   * Returns the entries that must be started or restarted after a change, including new entries. It also stops tracking
   * the entries that are no longer in `entryFiles`.
   *
   * @param siteFile The entry that is the site's file. It restarts only for files that it may import itself.
   */
  async affected(
    changedFiles: readonly string[],
    entryFiles: readonly string[],
    siteFile?: string,
  ): Promise<readonly string[]> {
    const dependenciesByEntry = new Map<string, EntryDependencies>();
    for (const [entryFile, dependencies] of this.#dependenciesByEntry) {
      dependenciesByEntry.set(entryFile, await dependencies);
      if (!entryFiles.includes(entryFile)) this.#dependenciesByEntry.delete(entryFile);
    }
    const allDependencies = [...dependenciesByEntry.values()];
    const changedModules = changedFiles.filter((file) =>
      !dependenciesByEntry.has(file) && !entryFiles.includes(file)
    )
      .map(
        realPath,
      );
    const importedModules = changedModules.filter((file) =>
      allDependencies.some(({ files }) => files.has(file))
    );
    const frontEndMarkers = this.#watcher.files.filter((file) =>
      FRONT_END_MARKER_PATTERN.test(basename(file))
    );
    const unimportedModules = await withoutFrontEndFiles(
      changedModules.filter((file) => !importedModules.includes(file)),
      {
        markers: frontEndMarkers,
        entries: entryFiles,
      },
    );
    // A changed file that no entry imports may still be loaded by a library or a flag. So it affects the entries that
    // use its package, or all entries if none uses that package.
    const mayUseFile = ({ packageFolders }: EntryDependencies, file: string): boolean => {
      const filePackageFolder = packageFolderOf(file) ?? "";
      return packageFolders.has(filePackageFolder) ||
        !allDependencies.some((otherDependencies) => otherDependencies.packageFolders.has(filePackageFolder));
    };
    return entryFiles.filter((entryFile) => {
      const entryDependencies = dependenciesByEntry.get(entryFile);
      if (
        entryDependencies === undefined ||
        changedFiles.some((file) => file === entryFile || entryDependencies.files.has(file))
      ) return true;
      if (!entryDependencies.isComplete || entryDependencies.mayLoadFilesDynamically) {
        return importedModules.length + unimportedModules.length > 0;
      }
      return entryFile !== siteFile && unimportedModules.some((file) => mayUseFile(entryDependencies, file));
    });
  }
}

async function dependenciesOf(
  entryFile: string,
  { runtimeArgs, runtimes }: WorkspaceOptions,
): Promise<EntryDependencies> {
  const graph = await importGraph(entryFile, runtimeArgs, await runtimes?.currentRuntimeOf(entryFile));
  let mayLoadFilesDynamically = false;
  for (const file of graph.files) {
    mayLoadFilesDynamically ||= SCRIPT_FILE_PATTERN.test(file) &&
      DYNAMIC_LOAD_PATTERN.test(await readFile(file, "utf8").catch(() => ""));
  }
  const importedPackages = [...graph.files].flatMap((file) => packageFolderOf(file) ?? []);
  const declaredPackages = graph.isComplete && !mayLoadFilesDynamically
    ? []
    : linkedPackageFoldersOf(entryFile);
  const files = new Set([...graph.files, ...ENV_FILES.map((name) => resolve(name))]);
  return {
    ...graph,
    files,
    mayLoadFilesDynamically,
    packageFolders: new Set([...importedPackages, ...declaredPackages]),
  };
}
