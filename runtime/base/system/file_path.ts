/**
 * Splits the file paths of any operating system, without `node:path`, which is missing on the edge.
 *
 * @module
 */

/** Returns the index at which the file name begins in a path. Both `/` and `\` count as separators. */
export function startOfFileName(path: string): number {
  return Math.max(path.lastIndexOf("/"), path.lastIndexOf("\\")) + 1;
}

/**
 * Returns the folder that must be created for a file. Returns `.` if the file is in a root directory, which always
 * exists.
 */
export function folderToCreate(path: string): string {
  const folder = path.slice(0, Math.max(0, startOfFileName(path) - 1));
  return /^([a-z]:)?$/i.test(folder) ? "." : folder;
}

/** Removes the slash that a URL has before a Windows drive letter, as in `sqlite:///C:/data/kv.db`. */
export function withoutSlashBeforeDrive(address: string): string {
  return address.replace(/^\/(?=[a-z]:[\\/])/i, "");
}
