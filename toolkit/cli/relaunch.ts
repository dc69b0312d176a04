/**
 * Runs this command again, on the runtime that a user's file needs.
 *
 * @module
 */

import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import process from "node:process";
import { nextRuntime, nodeCanLoad } from "./dev/file_runtime.ts";
import { commandArguments, commandFor } from "./dev/own_command.ts";
import { argumentsFor, OWN_RUNTIME } from "./dev/program.ts";

/** Is set for the second run. The command moves only once, because two files may need different runtimes. */
const HAS_MOVED = "_MUON_HAS_MOVED";

/**
 * Replaces this process, whose import of a file has failed. Returns if no other runtime can do better.
 *
 * @param options `hasTsx`: whether this process has loaded tsx.
 */
export async function relaunchFor(
  specifier: string,
  { hasTsx }: { readonly hasTsx: boolean },
): Promise<void> {
  const file = resolve(specifier);
  if (process.env[HAS_MOVED] !== undefined || !existsSync(file)) return;
  const runtime = await nextRuntime(file, { failed: OWN_RUNTIME }) ?? OWN_RUNTIME;
  const before = argumentsFor(file, runtime);
  if (runtime === OWN_RUNTIME) {
    const wouldAddTsx = runtime.name === "node" && !hasTsx && before.length > 0;
    if (!wouldAddTsx || await nodeCanLoad(file)) return;
  }
  const command = commandFor(file, runtime);
  // A compiled binary has no file that another runtime could run.
  if (/\$bunfs|~BUN/.test(command)) return;
  const args = [...before, ...commandArguments(file, { runtime }), command, ...process.argv.slice(2)];
  const env = { ...process.env, [HAS_MOVED]: "true" };
  // With `execve`, the process keeps its id, so signals reach the new runtime. Windows and Deno lack that function.
  if (process.platform !== "win32") process.execve?.(runtime.path, [runtime.path, ...args], env);
  process.exit(spawnSync(runtime.path, args, { env, stdio: "inherit" }).status ?? 1);
}
