/**
 * Checks a SQLite file before another library opens it.
 *
 * @module
 */

import { isError } from "../../runtime/model/errors.ts";
import process from "node:process";

// Not a static import: in a bundled program, that would load the module at startup, needed or not.
const { statSync } = process.getBuiltinModule("node:fs");

/**
 * Checks with `node:sqlite` whether a file is a valid SQLite database. Does nothing if there is no file or no
 * `node:sqlite`.
 *
 * @param path The file.
 * @param still Called just before the check. If it returns `false`, there is no check.
 * @throws {Error} With SQLite's own message, if the file is damaged or not a database.
 */
export async function checkDatabase(path: string, still: () => boolean): Promise<void> {
  if (!hasBytes(path)) return;
  let sqlite: typeof import("node:sqlite");
  try {
    sqlite = (await import("./sqlite.ts")).loadSqlite();
  } catch {
    return;
  }
  if (!still()) return;
  let problem: string | undefined;
  try {
    const database = new sqlite.DatabaseSync(path, { readOnly: true });
    try {
      const row = database.prepare("PRAGMA quick_check(1)").get() as { quick_check?: unknown } | undefined;
      if (row?.quick_check !== "ok") problem = String(row?.quick_check ?? "no answer").replaceAll("\n", " ");
    } finally {
      database.close();
    }
  } catch (error) {
    // Opening the store reports other problems, such as a lock or a missing permission.
    if (!(isError(error) && /not a database|malformed/i.test(error.message))) return;
    throw error;
  }
  if (problem !== undefined) throw new Error(`database disk image is malformed: ${problem}`);
}

function hasBytes(path: string): boolean {
  const info = statSync(path, { throwIfNoEntry: false });
  return info !== undefined && info.isFile() && info.size > 0;
}
