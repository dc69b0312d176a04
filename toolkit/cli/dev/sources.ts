/**
 * The source files that `muon dev` watches. It reads their times again and again: that works in containers and on
 * network drives, too, where no system tells of changes.
 *
 * @module
 */

import { readdir, readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { VENDOR } from "../own_package.ts";
import { isDenied, isMissing } from "../../../runtime/system/system_error.ts";
import { unreadableFile } from "../local_file.ts";

/** Source files, each with what differs after a change. */
export type Sources = ReadonlyMap<string, string>;

const SOURCE = /(?<!\.d)\.[cm]?[jt]sx?$/;
const TEST = /[._](?:test|spec)\.\w+$/;
const SKIPPED = /^(?:\..*|node_modules|dist|coverage)$/;
/** `import { run } from "@muon/muon"`; in muon's own repository, from its `mod.ts`. */
const IMPORT =
  /import\s*\{[^}]*\b(?:run|createService)\b[^}]*\}\s*from\s*["'][^"']*(?:muon|\/mod\.ts)[^"']*["']/;

/**
 * Finds source files.
 *
 * @param folder Where to look, with the folders below it.
 * @param others Files that are watched wherever they are.
 * @throws {CommandError} If the system fails. The files would otherwise count as deleted.
 */
export async function readSources(folder: string, others: readonly string[]): Promise<Sources> {
  const found = new Map<string, string>();
  const add = async (path: string) => {
    const stats = await stat(path).catch(others.includes(path) ? unlessGone : unlessForeign);
    if (stats?.isFile()) found.set(path, `${stats.mtimeMs} ${stats.size} ${stats.ino}`);
  };
  const visit = async (path: string): Promise<void> => {
    const entries =
      await readdir(path, { withFileTypes: true }).catch(path === folder ? unlessGone : unlessForeign) ?? [];
    await Promise.all(entries.map(async (entry) => {
      const inner = join(path, entry.name);
      if (SKIPPED.test(entry.name) || inner === join(folder, VENDOR)) return;
      if (entry.isDirectory()) await visit(inner);
      else if (SOURCE.test(entry.name) && !TEST.test(entry.name)) await add(inner);
    }));
  };
  await visit(folder);
  await Promise.all(others.map(add));
  return found;
}

/** The files that differ, were added or deleted. */
export function changedFiles(before: Sources, after: Sources): readonly string[] {
  return [...new Set([...before.keys(), ...after.keys()])].filter((file) =>
    before.get(file) !== after.get(file)
  );
}

/**
 * The files that import `run` or `createService`.
 *
 * @param skipped Receives the error for each file that this user may not read.
 */
export async function runsService(
  sources: Sources,
  skipped: (error: Error) => void,
): Promise<readonly string[]> {
  const files: string[] = [];
  // One at a time: a project may have more files than a process may open.
  for (const file of sources.keys()) {
    const text = await readFile(file, "utf8").catch((error): undefined => {
      if (isDenied(error)) skipped(unreadableFile(file, error));
      return unlessForeign(error);
    });
    if (text !== undefined && IMPORT.test(text)) files.push(file);
  }
  return files.sort();
}

/** A project may contain what belongs to another user, such as the volume of a container. No service can run from there. */
function unlessForeign(error: NodeJS.ErrnoException): undefined {
  return isDenied(error) ? undefined : unlessGone(error);
}

/** A file may be deleted at any time, and a link may lead nowhere. */
function unlessGone(cause: NodeJS.ErrnoException): undefined {
  if (isMissing(cause) || cause.code === "ELOOP") return undefined;
  throw unreadableFile(cause.path ?? "the sources", cause);
}
