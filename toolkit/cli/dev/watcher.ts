/**
 * Waits for files to change. It compares their times again and again: that works in containers and on network drives,
 * too. The system's notifications only shorten the wait.
 *
 * @module
 */

import { type FSWatcher, watch } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { changedFiles, readSources, readStamps, type Sources } from "./sources.ts";

/** Time between two looks at the files, in ms. */
const INTERVAL = 100;
/** How long a changed file must stay the same, in ms: an editor may still be writing. */
const SETTLE = 10;

/** What is watched. */
export interface Scope {
  /** Files of any kind, which need not exist. */
  readonly files: readonly string[];
  /** Folders whose sources are watched. */
  readonly folders: readonly string[];
}

/** Watches files and folders. Its methods must be called one after the other. */
export class Watcher implements Disposable {
  readonly #files = new Set<string>();
  readonly #folders = new Set<string>();
  readonly #notifiers = new Map<string, FSWatcher>();
  #known: Sources = new Map();
  #notified = Promise.withResolvers<void>();

  /** The watched files that exist. */
  get files(): readonly string[] {
    return [...this.#known.keys()];
  }

  /**
   * Watches further files and folders.
   *
   * @param readAt When a process may first have read them, in ms since the epoch. A later write counts as a change.
   * @throws {CommandError} If the system fails.
   */
  async add(scope: Scope, readAt: number = Infinity): Promise<void> {
    const files = scope.files.filter((file) => !this.#files.has(file));
    const folders = scope.folders.filter((folder) => !this.#folders.has(folder));
    for (const folder of folders) this.#folders.add(folder);
    for (const file of files) {
      this.#files.add(file);
      this.#listenIn(dirname(file));
    }
    const found = [...await read({ files, folders })].filter(([, { mtimeMs }]) => mtimeMs < readAt);
    this.#known = new Map([...found, ...this.#known]);
  }

  /**
   * Waits until files are changed, added or deleted, and returns them.
   *
   * @throws {CommandError} If the system fails. The next call still finds the changes.
   */
  async next(signal: AbortSignal): Promise<readonly string[]> {
    for (;;) {
      await Promise.race([delay(INTERVAL, undefined, { signal }), this.#notified.promise]);
      this.#notified = Promise.withResolvers();
      const now = await read({ files: [...this.#files], folders: [...this.#folders] });
      const changed = changedFiles(this.#known, now);
      if (changed.length === 0) continue;
      await delay(SETTLE, undefined, { signal });
      const later = await readStamps(changed);
      if (changedFiles(now, later).some((file) => changed.includes(file))) continue;
      this.#known = now;
      return changed;
    }
  }

  [Symbol.dispose](): void {
    for (const notifier of this.#notifiers.values()) notifier.close();
  }

  #listenIn(folder: string): void {
    if (this.#notifiers.has(folder)) return;
    try {
      const notifier = watch(folder, (_, name) => {
        if (this.#files.has(join(folder, name ?? ""))) this.#notified.resolve();
      });
      this.#notifiers.set(folder, notifier.on("error", () => notifier.close()));
    } catch {
      // The next look finds the change.
    }
  }
}

async function read({ files, folders }: Scope): Promise<Sources> {
  const sources = await Promise.all(folders.map((folder) => readSources(folder, [])));
  const others = await readStamps(files.filter((file) => !sources.some((found) => found.has(file))));
  return new Map([...sources, others].flatMap((found) => [...found]));
}
