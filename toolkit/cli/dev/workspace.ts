/**
 * Decides which entry files a change affects.
 *
 * @module
 */

import { readFile } from "node:fs/promises";
import { basename, resolve } from "node:path";
import { type ImportGraph, importGraph, SCRIPT } from "./import_graph.ts";
import type { FileRuntimes } from "./file_runtime.ts";
import { PAGE_MARKER, withoutPages } from "./pages.ts";
import { isInside, linkedPackages, packageOf, realPath } from "./paths.ts";
import type { Watcher } from "./watcher.ts";
import { ENV_FILES } from "./env_files.ts";

/** Hints that a file loads code which no import graph shows. A wrong match only costs a restart. */
const LOADS_CODE = /\b(?:import|require)\((?!\s*["'][^"']*["']\s*[,)])|\b(?:Worker|fork|createRequire)\(/;

/** What an entry file depends on. */
interface Dependencies extends ImportGraph {
  /** Whether the entry may load any file beside those of its graph. */
  readonly mayLoadMore: boolean;
  /** The folders of its packages. */
  readonly packages: ReadonlySet<string>;
}

/** Options of {@link Workspace}. */
export interface WorkspaceOptions {
  /** The working directory, which the watcher has already. */
  readonly folder: string;
  /** Arguments of the runtime. */
  readonly runtimeArgs: readonly string[];
  /** Chooses the runtime of each entry. @default {the runtime of this process} */
  readonly runtimes?: FileRuntimes;
}

/** Knows what entry files import, and has those files watched. */
export class Workspace {
  readonly #watcher: Watcher;
  readonly #options: WorkspaceOptions;
  readonly #dependencies = new Map<string, Promise<Dependencies>>();

  constructor(watcher: Watcher, options: WorkspaceOptions) {
    this.#watcher = watcher;
    this.#options = options;
  }

  /**
   * Reads the imports of entry files anew. Call this when they start; they need not wait for it.
   *
   * @throws {CommandError} If the system fails.
   */
  async track(entries: readonly string[]): Promise<void> {
    const { folder } = this.#options;
    const readAt = Date.now();
    for (const entry of entries) this.#dependencies.set(entry, dependenciesOf(entry, this.#options));
    const all = await Promise.all(entries.map((entry) => this.#dependencies.get(entry)!));
    const isSibling = (other: string): boolean => !isInside(other, folder) && !isInside(folder, other);
    await this.#watcher.add({
      files: [...new Set([...entries, ...all.flatMap(({ files }) => [...files])])],
      folders: [...new Set(all.flatMap(({ packages }) => [...packages]))].filter(isSibling),
    }, readAt);
  }

  /** Returns the file with a syntax error that an entry imports. */
  async brokenFile(entry: string): Promise<string | undefined> {
    return (await this.#dependencies.get(entry))?.broken;
  }

  /**
   * Returns those of `entries` that must start after a change, including new entries. Forgets all other entries.
   *
   * @param site The entry that is the file of a site. It starts only for files that it may import itself.
   */
  async affected(
    changed: readonly string[],
    entries: readonly string[],
    site?: string,
  ): Promise<readonly string[]> {
    const known = new Map<string, Dependencies>();
    for (const [entry, dependencies] of this.#dependencies) {
      known.set(entry, await dependencies);
      if (!entries.includes(entry)) this.#dependencies.delete(entry);
    }
    const all = [...known.values()];
    const modules = changed.filter((file) => !known.has(file) && !entries.includes(file)).map(realPath);
    const imported = modules.filter((file) => all.some(({ files }) => files.has(file)));
    const markers = this.#watcher.files.filter((file) => PAGE_MARKER.test(basename(file)));
    const unexplained = await withoutPages(modules.filter((file) => !imported.includes(file)), {
      markers,
      entries,
    });
    // A library or a flag may load such a file: for the users of its package, or for anybody if the package has none.
    const mayUse = ({ packages }: Dependencies, file: string): boolean => {
      const home = packageOf(file) ?? "";
      return packages.has(home) || !all.some((other) => other.packages.has(home));
    };
    return entries.filter((entry) => {
      const own = known.get(entry);
      if (own === undefined || changed.some((file) => file === entry || own.files.has(file))) return true;
      if (!own.isComplete || own.mayLoadMore) return imported.length + unexplained.length > 0;
      return entry !== site && unexplained.some((file) => mayUse(own, file));
    });
  }
}

async function dependenciesOf(
  entry: string,
  { runtimeArgs, runtimes }: WorkspaceOptions,
): Promise<Dependencies> {
  const graph = await importGraph(entry, runtimeArgs, await runtimes?.of(entry));
  let mayLoadMore = false;
  for (const file of graph.files) {
    mayLoadMore ||= SCRIPT.test(file) && LOADS_CODE.test(await readFile(file, "utf8").catch(() => ""));
  }
  const imported = [...graph.files].flatMap((file) => packageOf(file) ?? []);
  const declared = graph.isComplete && !mayLoadMore ? [] : linkedPackages(entry);
  const files = new Set([...graph.files, ...ENV_FILES.map((name) => resolve(name))]);
  return { ...graph, files, mayLoadMore, packages: new Set([...imported, ...declared]) };
}
