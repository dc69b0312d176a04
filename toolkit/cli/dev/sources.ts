/**
 * Finds the source files that `muon dev` watches, and detects which of them have changed.
 *
 * @module
 */

import type { Stats } from "node:fs";
import { readdir, readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { VENDOR_FOLDER } from "../internal/own_package.ts";
import { isDenied, isMissing } from "../../../runtime/base/system/system_error.ts";
import { unreadableFileError } from "../internal/local_file.ts";
import { FRONT_END_MARKER_PATTERN } from "./pages.ts";

const CHANGE_REVEALING_STAT_FIELDS = ["mtimeMs", "size", "ino"] as const;

/** Source files by path, each with the file stats that reveal a change: modification time, size and inode. */
export type SourceStats = ReadonlyMap<string, Pick<Stats, typeof CHANGE_REVEALING_STAT_FIELDS[number]>>;

const SOURCE_FILE_PATTERN = /(?<!\.d)\.[cm]?[jt]sx?$/;
const TEST_FILE_PATTERN = /[._](?:test|spec)\.\w+$/;
const SKIPPED_FILE_NAME_PATTERN = /^(?:\..*|node_modules|dist|coverage)$/;
/** Matches an import of `run` or `createService` from `@muon/muon`, or from `mod.ts` in muon's own repository. */
const SERVICE_IMPORT_PATTERN =
  /import\s*\{[^}]*\b(?:run|createService)\b[^}]*\}\s*from\s*["'][^"']*(?:muon|\/mod\.ts)[^"']*["']/;

/**
 * Finds the source files, and the files that mark the folder of a web front end.
 *
 * @param folder The folder to search, including its subfolders.
 * @param extraFiles Additional files to include, which may be outside that folder.
 * @throws {CommandError} If the file system fails. Ignoring the failure would make the files look deleted.
 */
export async function readSources(folder: string, extraFiles: readonly string[]): Promise<SourceStats> {
  const statsByPath = new Map(await readFileStats(extraFiles));
  const addFileStats = async (path: string) => {
    const stats = await stat(path).catch(ignoreDeniedOrMissing);
    if (stats?.isFile()) statsByPath.set(path, stats);
  };
  const visitFolder = async (path: string): Promise<void> => {
    const entries = await readdir(path, { withFileTypes: true }).catch(
      path === folder ? ignoreMissing : ignoreDeniedOrMissing,
    ) ?? [];
    await Promise.all(entries.map(async (entry) => {
      const childPath = join(path, entry.name);
      if (SKIPPED_FILE_NAME_PATTERN.test(entry.name) || childPath === join(folder, VENDOR_FOLDER)) return;
      if (entry.isDirectory()) await visitFolder(childPath);
      else if (
        FRONT_END_MARKER_PATTERN.test(entry.name) ||
        SOURCE_FILE_PATTERN.test(entry.name) && !TEST_FILE_PATTERN.test(entry.name)
      ) {
        await addFileStats(childPath);
      }
    }));
  };
  await visitFolder(folder);
  return statsByPath;
}

/**
 * Like {@link readSources}, but reads the stats of only the given files. Missing files are left out.
 *
 * @throws {CommandError} If the file system fails.
 */
export async function readFileStats(files: readonly string[]): Promise<SourceStats> {
  const allStats = await Promise.all(files.map((file) => stat(file).catch(ignoreMissing)));
  return new Map(
    allStats.flatMap((stats, index) => stats?.isFile() ? [[files[index]!, stats] as const] : []),
  );
}

/** Returns the files that were changed, added or deleted between two scans. */
export function changedFiles(oldStatsByPath: SourceStats, newStatsByPath: SourceStats): readonly string[] {
  return [...new Set([...oldStatsByPath.keys(), ...newStatsByPath.keys()])].filter((file) =>
    CHANGE_REVEALING_STAT_FIELDS.some((field) =>
      oldStatsByPath.get(file)?.[field] !== newStatsByPath.get(file)?.[field]
    )
  );
}

/**
 * Returns the files that import `run` or `createService`, and so probably start a service.
 *
 * @param onUnreadable Receives the error for each file that this user may not read.
 */
export async function filesThatRunServices(
  statsByPath: SourceStats,
  onUnreadable: (error: Error) => void,
): Promise<readonly string[]> {
  const files: string[] = [];
  // Read one file at a time, because a project may have more files than a process may keep open.
  for (const file of statsByPath.keys()) {
    const sourceText = await readFile(file, "utf8").catch((error): undefined => {
      if (isDenied(error)) onUnreadable(unreadableFileError(file, error));
      return ignoreDeniedOrMissing(error);
    });
    if (
      sourceText !== undefined && SOURCE_FILE_PATTERN.test(file) && SERVICE_IMPORT_PATTERN.test(sourceText)
    ) files.push(file);
  }
  return files.sort();
}

/**
 * Ignores the error for a missing or forbidden file, and throws for any other. A project may contain files of another
 * user, such as a container's volume, and no service can run from there.
 */
function ignoreDeniedOrMissing(error: NodeJS.ErrnoException): undefined {
  return isDenied(error) ? undefined : ignoreMissing(error);
}

/**
 * Ignores the error for a missing file, and throws for any other. A file may be deleted at any time, and a symbolic
 * link may be broken.
 */
function ignoreMissing(cause: NodeJS.ErrnoException): undefined {
  if (isMissing(cause) || cause.code === "ELOOP") return undefined;
  throw unreadableFileError(cause.path ?? "the sources", cause);
}
