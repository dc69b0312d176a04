/**
 * Decides which entry files a change affects.
 *
 * @module
 */

import { readFile } from "node:fs/promises";
import { basename, resolve } from "node:path";
import { type ImportGraph, importGraph, SCRIPT_FILE } from "./import_graph.ts";
import type { FileRuntimes } from "./file_runtime.ts";
import { FRONT_END_MARKER, withoutFrontEndFiles } from "./pages.ts";
import { isInside, linkedPackages, packageOf, realPath } from "./paths.ts";
import type { Watcher } from "./watcher.ts";
import { ENV_FILES } from "./env_files.ts";

/**
 * Matches code that loads modules dynamically, which an import graph does not show. A false match only causes an
 * unnecessary restart.
 */
const DYNAMIC_LOAD = /\b(?:import|require)\((?!\s*["'][^"']*["']\s*[,)])|\b(?:Worker|fork|createRequire)\(/;

/** What an entry file depends on. */
interface EntryDependencies extends ImportGraph {
  /** Whether the entry may dynamically load files that are not in its import graph. */
  readonly mayLoadMore: boolean;
  /** The folders of the packages that the entry uses. */
  readonly packages: ReadonlySet<string>;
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
  async track(entries: readonly string[]): Promise<void> {
    const { folder } = this.#options;
    const readAt = Date.now();
    for (const entry of entries) this.#dependenciesByEntry.set(entry, dependenciesOf(entry, this.#options));
    const allDependencies = await Promise.all(entries.map((entry) => this.#dependenciesByEntry.get(entry)!));
    const isSeparateFromWorkingFolder = (other: string): boolean =>
      !isInside(other, folder) && !isInside(folder, other);
    await this.#watcher.add({
      files: [...new Set([...entries, ...allDependencies.flatMap(({ files }) => [...files])])],
      folders: [...new Set(allDependencies.flatMap(({ packages }) => [...packages]))].filter(
        isSeparateFromWorkingFolder,
      ),
    }, readAt);
  }

  /** Returns a file with a syntax error among the imports of an entry, if there is one. */
  async brokenFile(entry: string): Promise<string | undefined> {
    return (await this.#dependenciesByEntry.get(entry))?.broken;
  }

  /**
   * Returns the entries that must be started or restarted after a change, including new entries. It also stops tracking
   * the entries that are no longer in `entries`.
   *
   * @param site The entry that is the site's file. It restarts only for files that it may import itself.
   */
  async affected(
    changedFiles: readonly string[],
    entries: readonly string[],
    site?: string,
  ): Promise<readonly string[]> {
    const dependenciesByEntry = new Map<string, EntryDependencies>();
    for (const [entry, dependencies] of this.#dependenciesByEntry) {
      dependenciesByEntry.set(entry, await dependencies);
      if (!entries.includes(entry)) this.#dependenciesByEntry.delete(entry);
    }
    const allDependencies = [...dependenciesByEntry.values()];
    const changedModules = changedFiles.filter((file) =>
      !dependenciesByEntry.has(file) && !entries.includes(file)
    )
      .map(
        realPath,
      );
    const importedModules = changedModules.filter((file) =>
      allDependencies.some(({ files }) => files.has(file))
    );
    const frontEndMarkers = this.#watcher.files.filter((file) => FRONT_END_MARKER.test(basename(file)));
    const unimportedModules = await withoutFrontEndFiles(
      changedModules.filter((file) => !importedModules.includes(file)),
      {
        markers: frontEndMarkers,
        entries,
      },
    );
    // A changed file that no entry imports may still be loaded by a library or a flag. So it affects the entries that
    // use its package, or all entries if none uses that package.
    const mayUseFile = ({ packages }: EntryDependencies, file: string): boolean => {
      const filePackage = packageOf(file) ?? "";
      return packages.has(filePackage) || !allDependencies.some((other) => other.packages.has(filePackage));
    };
    return entries.filter((entry) => {
      const entryDependencies = dependenciesByEntry.get(entry);
      if (
        entryDependencies === undefined ||
        changedFiles.some((file) => file === entry || entryDependencies.files.has(file))
      ) return true;
      if (!entryDependencies.isComplete || entryDependencies.mayLoadMore) {
        return importedModules.length + unimportedModules.length > 0;
      }
      return entry !== site && unimportedModules.some((file) => mayUseFile(entryDependencies, file));
    });
  }
}

async function dependenciesOf(
  entry: string,
  { runtimeArgs, runtimes }: WorkspaceOptions,
): Promise<EntryDependencies> {
  const graph = await importGraph(entry, runtimeArgs, await runtimes?.of(entry));
  let mayLoadMore = false;
  for (const file of graph.files) {
    mayLoadMore ||= SCRIPT_FILE.test(file) && DYNAMIC_LOAD.test(await readFile(file, "utf8").catch(() => ""));
  }
  const importedPackages = [...graph.files].flatMap((file) => packageOf(file) ?? []);
  const declaredPackages = graph.isComplete && !mayLoadMore ? [] : linkedPackages(entry);
  const files = new Set([...graph.files, ...ENV_FILES.map((name) => resolve(name))]);
  return { ...graph, files, mayLoadMore, packages: new Set([...importedPackages, ...declaredPackages]) };
}
