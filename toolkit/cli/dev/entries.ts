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
import { isInstalled } from "./paths.ts";
import { readSources, readStamps, runsService } from "./sources.ts";

/** How a project names its entry files, for advice. */
export const NAME_ENTRIES =
  'name the entry files: muon dev main.ts, or { "dev": { "files": ["main.ts"] } } in muon.json';

/**
 * Returns the entry files that exist now.
 *
 * @param named Paths and glob patterns. Without any, the files are guessed from their text.
 * @param skipped Receives the error for each file that this user may not read.
 */
export async function findEntries(
  named: readonly string[],
  skipped: (error: Error) => void,
): Promise<readonly string[]> {
  if (named.length === 0) return await runsService(await readSources(process.cwd(), []), skipped);
  return [...new Set((await Promise.all(named.map(filesOf))).flat())];
}

/**
 * As {@link findEntries}, for the start.
 *
 * @throws {CommandError} If a name matches no file, or the guess finds none.
 */
export async function requireEntries(
  named: readonly string[],
  skipped: (error: Error) => void,
): Promise<readonly string[]> {
  for (const name of named) {
    if ((await filesOf(name)).length === 0) {
      throw wrongUse(`There is no source file ${relative("", name)}`, "muon help dev");
    }
  }
  const entries = await findEntries(named, skipped);
  if (entries.length > 0) return entries;
  throw new CommandError("No file below this folder imports run or createService from muon", {
    next: "muon new hello",
  });
}

async function filesOf(name: string): Promise<readonly string[]> {
  const isPattern = /[*?{[]/.test(name) && !existsSync(name);
  const paths = isPattern
    ? (await Array.fromAsync(glob(name, { exclude: ["**/node_modules"] }))).filter((path) =>
      !isInstalled(path)
    )
    : [name];
  return [...(await readStamps(paths.map((path) => resolve(path)))).keys()].sort();
}
