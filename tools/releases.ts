/**
 * Takes the files of a released commit from git.
 *
 * @module
 */

import { execFileSync, spawnSync } from "node:child_process";
import { rmSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { ROOT } from "./runtimes.ts";

/** The commit of the latest release. */
export const LAST_RELEASE = "dc387ef8";

/** Whether git is installed and has a commit. A shallow clone lacks earlier commits. */
export function hasCommit(commit: string): boolean {
  return spawnSync("git", ["cat-file", "-e", commit], { cwd: ROOT }).status === 0;
}

/** Writes the files of a commit into an existing folder. The checkout and its index stay as they are. */
export function unpack(commit: string, folder: string): void {
  const index = join(folder, ".index");
  execFileSync("git", ["--work-tree", folder, "read-tree", "--reset", "-u", commit], {
    cwd: ROOT,
    env: { ...process.env, GIT_INDEX_FILE: index },
  });
  rmSync(index);
}
