/**
 * What `node:fs` and Deno's own functions share: missing paths, links, and watching a path.
 *
 * @module
 */

import process from "node:process";
import { isMissing } from "../../runtime/base/system/system_error.ts";

/** Returns a path from the root. `node:path` is loaded only for one that is not. */
export function absolute(path: string): string {
  return /^(\/[^/.][^/]*|\/\.[^/.][^/]*)+$/.test(path)
    ? path
    : process.getBuiltinModule("node:path").resolve(path);
}

/** Returns the result of `work`, or `undefined` if its path does not exist. */
export async function unlessMissing<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}

/** Waits for work that fails if its path exists, and ignores that error. */
export async function unlessExists(work: Promise<void>): Promise<void> {
  try {
    await work;
  } catch (error) {
    if ((error as { code?: string }).code !== "EEXIST") throw error;
  }
}

/**
 * Calls `changed` when something at `path` may have changed. It does not keep the process running. It never calls if
 * the system has no inotify watches left or the file system does not support them, so callers must also poll.
 */
export function watchPath(path: string, changed: (name?: string) => void): Disposable {
  const { realpathSync, watch } = process.getBuiltinModule("node:fs");
  try {
    // Some versions of libuv abort the process if a watched path has a short name, as %TEMP% often has: `RUNNER~1`.
    const watched = process.platform === "win32" ? realpathSync.native(path) : path;
    const watcher = watch(watched, { persistent: false }, (_, name) => changed(name ?? undefined));
    watcher.unref(); // Deno ignores `persistent`.
    watcher.on("error", () => watcher.close());
    return { [Symbol.dispose]: () => watcher.close() };
  } catch {
    return { [Symbol.dispose]: () => {} };
  }
}

/** Returns the inode at a path; `undefined` if nothing is there. */
export function inodeOf(path: string): number | undefined {
  return process.getBuiltinModule("node:fs").statSync(path, { throwIfNoEntry: false })?.ino;
}

/**
 * Returns an absolute path without symbolic links. The file need not exist yet, and neither need the target of a link.
 * SQLite's `:memory:` is not a file, and is returned unchanged.
 */
export function realPathOf(path: string): string {
  if (path === ":memory:") return path;
  const { realpathSync } = process.getBuiltinModule("node:fs");
  const { basename, dirname, join } = process.getBuiltinModule("node:path");
  try {
    // Windows removes `..` before it follows links, as the function in JavaScript does. Other systems do so afterwards.
    return process.platform === "win32" ? realpathSync(path) : realpathSync.native(path);
  } catch (error) {
    if (!isMissing(error) || dirname(path) === path) throw error;
  }
  const target = linkTargetOf(path);
  return target === undefined ? join(realPathOf(dirname(path)), basename(path)) : realPathOf(target);
}

/** Returns the path to which a symbolic link points; `undefined` if `path` is not a link. */
function linkTargetOf(path: string): string | undefined {
  const { lstatSync, readlinkSync } = process.getBuiltinModule("node:fs");
  const { dirname, isAbsolute, sep } = process.getBuiltinModule("node:path");
  if (!lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink()) return undefined;
  const target = readlinkSync(path);
  return isAbsolute(target) ? target : dirname(path) + sep + target;
}

/** Returns the file to which a symbolic link leads in the end; `undefined` if `path` is not a link. */
export function linkedFileOf(path: string): string | undefined {
  return linkTargetOf(path) === undefined ? undefined : realPathOf(path);
}

/** Returns the real folder of the program's entry file, or `undefined` if there is no such file. */
export function entryFolder(): string | undefined {
  const [, entryFile] = process.argv;
  const { realpathSync } = process.getBuiltinModule("node:fs");
  const { dirname } = process.getBuiltinModule("node:path");
  try {
    return entryFile === undefined ? undefined : dirname(realpathSync(entryFile));
  } catch {
    return undefined;
  }
}
