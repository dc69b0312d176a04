/**
 * Finds the entry files that `muon dev` runs.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { glob } from "node:fs/promises";
import { relative, resolve } from "node:path";
import process from "node:process";
import { CommandError, wrongUse } from "../command.ts";
import { isInNodeModules } from "./paths.ts";
import { filesThatRunServices, readFileStats, readSources } from "./sources.ts";

/** The advice that tells the user how to name the project's entry files. */
export const NAME_ENTRIES_ADVICE =
  'name the entry files: muon dev main.ts, or { "dev": { "files": ["main.ts"] } } in muon.json';

/**
 * Returns the entry files that exist now.
 *
 * @param patterns Paths and glob patterns. If there are none, the entry files are detected from their source text.
 * @param onUnreadable Receives the error for each file that this user may not read.
 */
export async function findEntries(
  patterns: readonly string[],
  onUnreadable: (error: Error) => void,
): Promise<readonly string[]> {
  if (patterns.length === 0) {
    return await filesThatRunServices(await readSources(process.cwd(), []), onUnreadable);
  }
  return [...new Set((await Promise.all(patterns.map(filesMatchingPattern))).flat())];
}

/**
 * Like {@link findEntries}, but fails if entry files are missing. It is used when a command starts.
 *
 * @throws {CommandError} If a path or pattern matches no file, or if no entry file is detected.
 */
export async function requireEntries(
  patterns: readonly string[],
  onUnreadable: (error: Error) => void,
): Promise<readonly string[]> {
  for (const pathOrPattern of patterns) {
    if ((await filesMatchingPattern(pathOrPattern)).length === 0) {
      throw wrongUse(`There is no source file ${relative("", pathOrPattern)}`, "muon help dev");
    }
  }
  const entryFiles = await findEntries(patterns, onUnreadable);
  if (entryFiles.length > 0) return entryFiles;
  throw new CommandError("No file below this folder imports run or createService from muon", {
    next: "muon new hello",
  });
}

async function filesMatchingPattern(pathOrPattern: string): Promise<readonly string[]> {
  const isPattern = /[*?{[]/.test(pathOrPattern) && !existsSync(pathOrPattern);
  const paths = isPattern
    ? (await Array.fromAsync(glob(pathOrPattern, { exclude: ["**/node_modules"] }))).filter((path) =>
      !isInNodeModules(path)
    )
    : [pathOrPattern];
  return [...(await readFileStats(paths.map((path) => resolve(path)))).keys()].sort();
}
