/**
 * Splits paths of any system. `node:path` is missing on the edge.
 *
 * @module
 */

/** Returns the index at which the name of a file begins in its path. Both `/` and `\` end a folder. */
export function startOfName(path: string): number {
  return Math.max(path.lastIndexOf("/"), path.lastIndexOf("\\")) + 1;
}

/** Returns the folder that must be created for a file. That is `.` if the file is in a root, which always exists. */
export function folderToCreate(path: string): string {
  const folder = path.slice(0, Math.max(0, startOfName(path) - 1));
  return /^([a-z]:)?$/i.test(folder) ? "." : folder;
}

/** Removes the slash that a URL has before a drive of Windows: `sqlite:///C:/data/kv.db`. */
export function withoutSlashBeforeDrive(address: string): string {
  return address.replace(/^\/(?=[a-z]:[\\/])/i, "");
}
