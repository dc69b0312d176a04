/**
 * Runs npm on every system.
 *
 * @module
 */

import { exec, execFile } from "node:child_process";
import process from "node:process";
import { promisify } from "node:util";

/** Runs a command of npm in a folder. Rejects with npm's output if the command fails. */
export async function runNpm(args: readonly string[], cwd: string): Promise<void> {
  // On Windows, npm is a batch file, which only a shell can start.
  if (process.platform === "win32") await promisify(exec)(`npm "${args.join('" "')}"`, { cwd });
  else await promisify(execFile)("npm", args, { cwd });
}
