/**
 * Checks whether the local files that a command needs exist.
 *
 * @module
 */

import { statSync } from "node:fs";
import { isMissing } from "../../../runtime/base/system/system_error.ts";
import { describeFileError } from "../../../runtime/base/system/file_error.ts";
import { type CommandError, wrongUse } from "../command.ts";

/**
 * Whether a file or folder exists.
 *
 * @throws {CommandError} If the file system cannot tell. `existsSync` would return `false` in that case.
 */
export function pathExists(path: string): boolean {
  try {
    statSync(path);
    return true;
  } catch (error) {
    if (isMissing(error)) return false;
    throw unreadableFileError(path, error as NodeJS.ErrnoException);
  }
}

/** Returns the error for a file or folder that could not be read. */
export function unreadableFileError(path: string, cause: NodeJS.ErrnoException): CommandError {
  return wrongUse(`Cannot read ${path}: ${describeFileError(cause)}`, "muon help");
}
