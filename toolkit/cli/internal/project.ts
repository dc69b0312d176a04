/**
 * Reads the project file `muon.json`. Commands that run in a project's folder take the namespace from this file.
 *
 * @module
 */

import { readFile, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import process from "node:process";
import { parseValue, UsageError } from "../../../runtime/config/values.ts";
import { describeFileError } from "../../../runtime/base/system/file_error.ts";
import { PROJECT_FILE } from "../../../runtime/service/project_namespace.ts";

/**
 * Returns the namespace of the project that contains the working directory. Returns `undefined` if that directory was
 * deleted.
 */
export async function currentProjectNamespace(): Promise<string | undefined> {
  let folder: string;
  try {
    folder = process.cwd();
  } catch {
    return undefined;
  }
  return await projectNamespace(folder);
}

/**
 * Returns the namespace from the nearest `muon.json`, in a folder or above it. The file's other settings apply only if
 * `--config_file` names the file.
 *
 * @throws {UsageError} In the same cases as {@link readProjectFileValue}, and if the namespace is invalid.
 */
export async function projectNamespace(folder: string): Promise<string | undefined> {
  const path = join(folder, PROJECT_FILE);
  if (!await isFile(path)) {
    return dirname(folder) === folder ? undefined : await projectNamespace(dirname(folder));
  }
  const namespace = await readProjectFileValue(path, "namespace");
  if (typeof namespace !== "string") return undefined;
  return parseValue("namespace", [namespace], `"namespace" in ${path}`) as string | undefined;
}

/**
 * Returns the value of a key in a `muon.json`, which is parsed as a config file. Returns `undefined` if there is no
 * such file or key.
 *
 * @throws {UsageError} If the file cannot be read, or has a syntax error.
 */
export async function readProjectFileValue(path: string, key: string): Promise<unknown> {
  if (!await isFile(path)) return undefined;
  const bytes = await readFile(path).catch((error) => {
    throw new UsageError(`Cannot read ${path}: ${describeFileError(error)}`);
  });
  const { parseConfig } = await import("../../../runtime/config/config_formats.ts");
  return (await parseConfig(bytes, { path, what: path }))[key];
}

/**
 * Returns whether a path is a file. Any error counts as no, because a folder that this user cannot enter is not the
 * user's project.
 */
function isFile(path: string): Promise<boolean> {
  return stat(path).then((stats) => stats.isFile(), () => false);
}
