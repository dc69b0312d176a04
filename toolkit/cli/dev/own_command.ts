/**
 * Helps to start the `muon` command in a new process, which loads one of the user's files.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import process from "node:process";
import { foldersAbove, isInNodeModules, realPath } from "./paths.ts";
import { findPackage, OWN_RUNTIME, type Runtime } from "./program.ts";

/**
 * Returns the path of the `muon` command's script. It prefers the copy of muon that the user's file imports, because
 * the file needs that copy even if a global `muon` is running.
 */
export function muonScriptFor(file: string, runtime: Runtime): string {
  const { Deno: deno } = globalThis as { readonly Deno?: { readonly mainModule: string } };
  if (deno !== undefined && runtime === OWN_RUNTIME) return deno.mainModule;
  const manifestPath = findPackage("@muon/muon/package.json", file);
  if (manifestPath === undefined || !isInNodeModules(manifestPath)) return realPath(process.argv[1]!);
  return join(manifestPath, "..", createRequire(file)(manifestPath).bin.muon);
}

/**
 * Returns the runtime's arguments for the new process. It removes `--inspect`, because the debugger's port belongs to a
 * service. For Deno it adds the project's configuration, because Deno would otherwise look for one next to muon.
 */
export function muonRuntimeArguments(
  file: string,
  { runtime, runtimeArgs = [] }: { readonly runtime: Runtime; readonly runtimeArgs?: readonly string[] },
): readonly string[] {
  const needsDenoConfig = runtime.name === "deno" &&
    !runtimeArgs.some((arg) => /^(?:-c|--config)\b/.test(arg));
  const folders = ["", ...runtime === OWN_RUNTIME ? [] : foldersAbove(file)];
  const configPaths = folders.flatMap((folder) => [join(folder, "deno.json"), join(folder, "deno.jsonc")]);
  const configPath = needsDenoConfig ? configPaths.find((path) => existsSync(path)) : undefined;
  return [
    ...runtimeArgs.filter((arg) => !arg.startsWith("--inspect")),
    ...configPath ? [`--config=${configPath}`] : [],
  ];
}
