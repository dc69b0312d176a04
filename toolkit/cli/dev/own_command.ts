/**
 * Starts the `muon` command again, in a process that loads a file of the user.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import process from "node:process";
import { foldersAbove, isInstalled, realPath } from "./paths.ts";
import { findPackage, OWN_RUNTIME, type Runtime } from "./program.ts";

/** Returns the file of the command. The user's file needs the copy of muon that it imports, even if a global `muon` runs. */
export function commandFor(file: string, runtime: Runtime): string {
  const { Deno: deno } = globalThis as { readonly Deno?: { readonly mainModule: string } };
  if (deno !== undefined && runtime === OWN_RUNTIME) return deno.mainModule;
  const manifest = findPackage("@muon/muon/package.json", file);
  if (manifest === undefined || !isInstalled(manifest)) return realPath(process.argv[1]!);
  return join(manifest, "..", createRequire(file)(manifest).bin.muon);
}

/** A debugger's port belongs to a service. Deno would look for its configuration beside muon, and not in the project. */
export function commandArguments(
  file: string,
  { runtime, runtimeArgs = [] }: { readonly runtime: Runtime; readonly runtimeArgs?: readonly string[] },
): readonly string[] {
  const needsConfig = runtime.name === "deno" && !runtimeArgs.some((one) => /^(?:-c|--config)\b/.test(one));
  const folders = ["", ...runtime === OWN_RUNTIME ? [] : foldersAbove(file)];
  const configs = folders.flatMap((folder) => [join(folder, "deno.json"), join(folder, "deno.jsonc")]);
  const config = needsConfig ? configs.find((path) => existsSync(path)) : undefined;
  return [
    ...runtimeArgs.filter((one) => !one.startsWith("--inspect")),
    ...config ? [`--config=${config}`] : [],
  ];
}
