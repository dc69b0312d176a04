/**
 * Finds the source files that `muon dev` watches, and tells which have changed.
 *
 * @module
 */

import type { Stats } from "node:fs";
import { readdir, readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { VENDOR } from "../own_package.ts";
import { isDenied, isMissing } from "../../../runtime/system/system_error.ts";
import { unreadableFile } from "../local_file.ts";
import { PAGE_MARKER } from "./pages.ts";

const STAMP = ["mtimeMs", "size", "ino"] as const;

/** Source files, each with what differs after a change. */
export type Sources = ReadonlyMap<string, Pick<Stats, typeof STAMP[number]>>;

const SOURCE = /(?<!\.d)\.[cm]?[jt]sx?$/;
const TEST = /[._](?:test|spec)\.\w+$/;
const SKIPPED = /^(?:\..*|node_modules|dist|coverage)$/;
/** `import { run } from "@muon/muon"`; in muon's own repository, from its `mod.ts`. */
const IMPORT =
  /import\s*\{[^}]*\b(?:run|createService)\b[^}]*\}\s*from\s*["'][^"']*(?:muon|\/mod\.ts)[^"']*["']/;

/**
 * Finds source files, and the files that mark a page.
 *
 * @param folder Where to look, with the folders below it.
 * @param others Files that are watched wherever they are.
 * @throws {CommandError} If the system fails. The files would otherwise count as deleted.
 */
export async function readSources(folder: string, others: readonly string[]): Promise<Sources> {
  const found = new Map(await readStamps(others));
  const add = async (path: string) => {
    const stats = await stat(path).catch(unlessForeign);
    if (stats?.isFile()) found.set(path, stats);
  };
  const visit = async (path: string): Promise<void> => {
    const entries =
      await readdir(path, { withFileTypes: true }).catch(path === folder ? unlessGone : unlessForeign) ?? [];
    await Promise.all(entries.map(async (entry) => {
      const inner = join(path, entry.name);
      if (SKIPPED.test(entry.name) || inner === join(folder, VENDOR)) return;
      if (entry.isDirectory()) await visit(inner);
      else if (PAGE_MARKER.test(entry.name) || SOURCE.test(entry.name) && !TEST.test(entry.name)) {
        await add(inner);
      }
    }));
  };
  await visit(folder);
  return found;
}

/**
 * As {@link readSources}, for these files alone. Missing files are left out.
 *
 * @throws {CommandError} If the system fails.
 */
export async function readStamps(files: readonly string[]): Promise<Sources> {
  const all = await Promise.all(files.map((file) => stat(file).catch(unlessGone)));
  return new Map(all.flatMap((stats, at) => stats?.isFile() ? [[files[at]!, stats] as const] : []));
}

/** The files that differ, were added or deleted. */
export function changedFiles(before: Sources, after: Sources): readonly string[] {
  return [...new Set([...before.keys(), ...after.keys()])].filter((file) =>
    STAMP.some((field) => before.get(file)?.[field] !== after.get(file)?.[field])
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
    if (text !== undefined && SOURCE.test(file) && IMPORT.test(text)) files.push(file);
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
