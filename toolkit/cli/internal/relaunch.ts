/**
 * Runs this command again, on the runtime that a user's file needs.
 *
 * @module
 */

import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import process from "node:process";
import { fallbackRuntimeFor, nodeCanLoad } from "../dev/file_runtime.ts";
import { muonRuntimeArguments, muonScriptFor } from "../dev/own_command.ts";
import { OWN_RUNTIME, runtimeArgumentsFor } from "../dev/program.ts";

/**
 * The environment variable that marks a relaunched process. The command relaunches only once, because two files may
 * need different runtimes.
 */
const RELAUNCHED_VARIABLE = "_MUON_HAS_MOVED";

/**
 * Relaunches the command in another runtime, or with tsx, after this process has failed to import a file. Returns only
 * if a relaunch would not help.
 *
 * @param options `hasTsx`: whether this process has loaded tsx.
 */
export async function relaunchFor(
  specifier: string,
  { hasTsx }: { readonly hasTsx: boolean },
): Promise<void> {
  const file = resolve(specifier);
  if (process.env[RELAUNCHED_VARIABLE] !== undefined || !existsSync(file)) return;
  const runtime = await fallbackRuntimeFor(file, { failed: OWN_RUNTIME }) ?? OWN_RUNTIME;
  const runtimeArgs = runtimeArgumentsFor(file, runtime);
  if (runtime === OWN_RUNTIME) {
    const wouldAddTsx = runtime.name === "node" && !hasTsx && runtimeArgs.length > 0;
    if (!wouldAddTsx || await nodeCanLoad(file)) return;
  }
  const muonScript = muonScriptFor(file, runtime);
  // Do not relaunch a compiled binary, because it has no script that another runtime could run.
  if (/\$bunfs|~BUN/.test(muonScript)) return;
  const args = [
    ...runtimeArgs,
    ...muonRuntimeArguments(file, { runtime }),
    muonScript,
    ...process.argv.slice(2),
  ];
  const env = { ...process.env, [RELAUNCHED_VARIABLE]: "true" };
  // Prefer `execve`, which keeps the process id, so that signals reach the new runtime. Windows and Deno lack that
  // function, and start a child process instead.
  if (process.platform !== "win32") process.execve?.(runtime.path, [runtime.path, ...args], env);
  process.exit(spawnSync(runtime.path, args, { env, stdio: "inherit" }).status ?? 1);
}
