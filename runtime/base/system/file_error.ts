/**
 * Describes errors of the file system in the same words on every runtime.
 *
 * @module
 */

import { RAISE_FILE_LIMIT } from "./system_error.ts";

const REASON_BY_CODE: Readonly<Record<string, string>> = {
  EACCES: "permission denied",
  EISDIR: "it is a folder",
  EMFILE: `too many open files; ${RAISE_FILE_LIMIT}`,
  ENOENT: "no such file or folder",
  ENOSPC: "the disk is full",
  ENOTDIR: "a part of the path is not a folder",
  EPERM: "permission denied",
  EROFS: "the file system is read-only",
};

/** Returns why a file could not be read, written or run, for example `permission denied` for `EACCES`. */
export function describeFileError({ code = "", message }: NodeJS.ErrnoException): string {
  return REASON_BY_CODE[code] ?? message;
}
