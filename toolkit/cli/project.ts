/**
 * The file `muon.json`, from which commands in a project's folder take its namespace.
 *
 * @module
 */

import { readFile, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import process from "node:process";
import { parseValue, UsageError } from "../process/command_line.ts";
import { fileReason } from "../process/file_error.ts";

/** Name of the file. */
export const PROJECT_FILE = "muon.json";

/** Returns the namespace of the working directory's project. A directory that was deleted has none. */
export async function namespaceHere(): Promise<string | undefined> {
  let folder: string;
  try {
    folder = process.cwd();
  } catch {
    return undefined;
  }
  return await projectNamespace(folder);
}

/**
 * Returns the namespace in the nearest `muon.json`, in a folder or above it. Its other entries count only if
 * `--config_file` names it.
 *
 * @throws {UsageError} If the file cannot be read, if the namespace is invalid, or if the file mentions one and is no JSON.
 */
export async function projectNamespace(folder: string): Promise<string | undefined> {
  const path = join(folder, PROJECT_FILE);
  const text = await readFile(path, "utf8").catch(async (error): Promise<undefined> => {
    // A folder that this user cannot enter is not the user's project.
    const isThere = await stat(path).then((found) => found.isFile(), () => false);
    if (isThere) throw new UsageError(`Cannot read the namespace in ${path}: ${fileReason(error)}`);
  });
  if (text === undefined) {
    return dirname(folder) === folder ? undefined : await projectNamespace(dirname(folder));
  }
  if (!text.includes('"namespace"')) return undefined;
  let namespace: unknown;
  try {
    ({ namespace } = JSON.parse(text.trim()));
  } catch (error) {
    throw new UsageError(`${path} is not JSON: ${(error as Error).message}`);
  }
  if (typeof namespace !== "string") return undefined;
  return parseValue("namespace", [namespace], `"namespace" in ${path}`) as string | undefined;
}
