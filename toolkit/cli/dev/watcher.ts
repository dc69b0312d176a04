/**
 * Waits for files to change. It polls their modification times, which also works in containers and on network drives.
 * The operating system's notifications only shorten the wait.
 *
 * @module
 */

import { type FSWatcher, watch } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { changedFiles, readFileStats, readSources, type SourceStats } from "./sources.ts";

/** Time between two polls of the files, in ms. */
const POLL_INTERVAL = 100;
/** How long a changed file must stay unchanged before it is reported, in ms, because an editor may still be writing it. */
const SETTLE_TIME = 10;

/** The files and folders to watch. */
export interface WatchScope {
  /** Files of any kind, which need not exist. */
  readonly files: readonly string[];
  /** Folders whose source files are watched. */
  readonly folders: readonly string[];
}

/** Watches files and folders. Its methods must not be called concurrently. */
export class Watcher implements Disposable {
  readonly #files = new Set<string>();
  readonly #folders = new Set<string>();
  readonly #fsWatchersByFolder = new Map<string, FSWatcher>();
  #lastStatsByPath: SourceStats = new Map();
  #fsChangeResolvers = Promise.withResolvers<void>();

  /** The watched files that exist. */
  get files(): readonly string[] {
    return [...this.#lastStatsByPath.keys()];
  }

  /**
   * Adds files and folders to watch.
   *
   * @param readAt The earliest time at which a process may have read the files, in ms since the epoch. A later write
   *   counts as a change.
   * @throws {CommandError} If the file system fails.
   */
  async add(watchScope: WatchScope, readAt: number = Infinity): Promise<void> {
    const newFiles = watchScope.files.filter((file) => !this.#files.has(file));
    const newFolders = watchScope.folders.filter((folder) => !this.#folders.has(folder));
    for (const folder of newFolders) this.#folders.add(folder);
    for (const file of newFiles) {
      this.#files.add(file);
      this.#watchFolder(dirname(file));
    }
    const existingFileEntries = [...await readStatsOfScope({ files: newFiles, folders: newFolders })].filter((
      [, { mtimeMs }],
    ) => mtimeMs < readAt);
    this.#lastStatsByPath = new Map([...existingFileEntries, ...this.#lastStatsByPath]);
  }

  /**
   * Waits until files are changed, added or deleted, and returns them.
   *
   * @throws {CommandError} If the file system fails. The next call still finds the changes.
   */
  async next(signal: AbortSignal): Promise<readonly string[]> {
    for (;;) {
      await Promise.race([delay(POLL_INTERVAL, undefined, { signal }), this.#fsChangeResolvers.promise]);
      this.#fsChangeResolvers = Promise.withResolvers();
      const currentStatsByPath = await readStatsOfScope({
        files: [...this.#files],
        folders: [...this.#folders],
      });
      const changedPaths = changedFiles(this.#lastStatsByPath, currentStatsByPath);
      if (changedPaths.length === 0) continue;
      await delay(SETTLE_TIME, undefined, { signal });
      const settledStatsByPath = await readFileStats(changedPaths);
      if (changedFiles(currentStatsByPath, settledStatsByPath).some((file) => changedPaths.includes(file))) {
        continue;
      }
      this.#lastStatsByPath = currentStatsByPath;
      return changedPaths;
    }
  }

  [Symbol.dispose](): void {
    for (const fsWatcher of this.#fsWatchersByFolder.values()) fsWatcher.close();
  }

  #watchFolder(folder: string): void {
    if (this.#fsWatchersByFolder.has(folder)) return;
    try {
      const fsWatcher = watch(folder, (_, name) => {
        if (this.#files.has(join(folder, name ?? ""))) this.#fsChangeResolvers.resolve();
      });
      this.#fsWatchersByFolder.set(folder, fsWatcher.on("error", () => fsWatcher.close()));
    } catch {
      // Ignore a folder that cannot be watched, because the next poll finds the change anyway.
    }
  }
}

async function readStatsOfScope({ files, folders }: WatchScope): Promise<SourceStats> {
  const statsPerFolder = await Promise.all(folders.map((folder) => readSources(folder, [])));
  const statsOfFilesOutsideFolders = await readFileStats(
    files.filter((file) => !statsPerFolder.some((statsByFile) => statsByFile.has(file))),
  );
  return new Map([...statsPerFolder, statsOfFilesOutsideFolders].flatMap((statsByFile) => [...statsByFile]));
}
