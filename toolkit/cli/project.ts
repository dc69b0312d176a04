/**
 * The file `muon.json`, from which commands in a project's folder take its namespace.
 *
 * @module
 */

import { readFile, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import process from "node:process";
import { looseText } from "../../runtime/util/bytes.ts";
import { parseValue } from "../../runtime/config/flag_values.ts";
import { UsageError } from "../../runtime/config/usage_error.ts";
import { fileReason } from "../../runtime/system/file_error.ts";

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
 * @throws {UsageError} As {@link projectEntry}, and if the namespace is invalid.
 */
export async function projectNamespace(folder: string): Promise<string | undefined> {
  const path = join(folder, PROJECT_FILE);
  if (!await isFile(path)) {
    return dirname(folder) === folder ? undefined : await projectNamespace(dirname(folder));
  }
  const namespace = await projectEntry(path, "namespace");
  if (typeof namespace !== "string") return undefined;
  return parseValue("namespace", [namespace], `"namespace" in ${path}`) as string | undefined;
}

/**
 * Returns an entry of a `muon.json`, which is read as a config file; `undefined` if there is no such file or entry.
 *
 * @throws {UsageError} If the file cannot be read, or has a fault that concerns this entry.
 */
export async function projectEntry(path: string, key: string): Promise<unknown> {
  if (!await isFile(path)) return undefined;
  const bytes = await readFile(path).catch((error) => {
    throw new UsageError(`Cannot read ${path}: ${fileReason(error)}`);
  });
  const { parseConfig } = await import("../../runtime/config/config_formats.ts");
  return await parseConfig(bytes, { path, what: path }).then(({ values }) => values[key], (fault) => {
    // Every command in and below the folder reads the file, so a fault elsewhere in it must not stop them.
    const text = looseText(bytes);
    if (!new RegExp(`\\b${key}\\W?\\s*:|"${key}"`).test(text.replaceAll("\0", ""))) return undefined;
    const entry = intactEntry(text, key);
    if (entry === undefined) throw fault;
    return entry.value;
  });
}

/** Reads an entry of JSON that has invalid bytes in other entries, or invisible characters around it. */
function intactEntry(text: string, key: string): { readonly value: unknown } | undefined {
  try {
    const value: unknown = JSON.parse(text.trim())[key];
    return JSON.stringify([value]).includes("\ufffd") ? undefined : { value };
  } catch {
    return undefined;
  }
}

/** A folder that this user cannot enter is not the user's project. */
function isFile(path: string): Promise<boolean> {
  return stat(path).then((found) => found.isFile(), () => false);
}
