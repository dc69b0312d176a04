/**
 * The `PATH` of a fresh machine, with which a test fails if it uses a program without saying so.
 *
 * @module
 */

import { mkdir, symlink } from "node:fs/promises";
import { delimiter, join } from "node:path";
import process from "node:process";
import { which } from "../programs.ts";

/** What every test may use: Node, npm, and tools that even Alpine has. */
const ALWAYS =
  `node npm npx sh basename cat chmod cp cut dirname echo env false grep gzip head ln ls mkdir mkfifo
  mv nohup readlink rm sed seq sleep tail tar touch tr true uname`.split(/\s+/);

/** Creates `folder` with links to those programs. Returns a `PATH` of it and of what npm has installed. */
export async function createBarePath(folder: string): Promise<string> {
  const all = (process.env.PATH ?? "").split(delimiter);
  const installed = all.filter((path) => path.endsWith(join("node_modules", ".bin")));
  // On Windows, links need a privilege, and npm finds its files only from its own folder.
  if (process.platform === "win32") return all.join(delimiter);
  await mkdir(folder);
  for (const program of ALWAYS) {
    const path = which(program, all.filter((path) => !installed.includes(path)));
    if (path !== undefined) await symlink(path, join(folder, program));
  }
  return [...installed, folder].join(delimiter);
}
