/**
 * Checks the types of programs that use muon's source.
 *
 * @module
 */

import { spawnOn } from "./processes.ts";

/**
 * Returns the compiler's errors in the files that a `tsconfig.json` names, or `""`. The configuration must have the options
 * of the root's, because muon's source is not checked again.
 */
export async function typeErrors(config: string): Promise<string> {
  await using compiler = spawnOn("node", "tools/check/check_files.ts", { args: [config] });
  const code = await compiler.exited;
  return code === 0 ? "" : `The check ended with code ${code}.\n${compiler.stdout}${compiler.stderr}`;
}
