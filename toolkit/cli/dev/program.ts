/**
 * The executable, arguments and variables with which this process starts a child process that runs a source file.
 *
 * @module
 */

import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, relative, resolve } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { installCommand } from "../../../runtime/base/system/installer.ts";
import { foldersAbove } from "./paths.ts";

/**
 * Whether this process is the single binary that `bun build --compile` makes. With the variable `BUN_BE_BUN`, that
 * binary runs source files as Bun does.
 */
const isCompiledBinary = "Bun" in globalThis && /\$bunfs|~BUN/.test(import.meta.url);

/** The environment variables that this process's executable needs in order to run a source file. */
export const RUNTIME_VARIABLES: Readonly<Record<string, string>> = isCompiledBinary
  ? { BUN_BE_BUN: "1" }
  : {};

/** An installed runtime. */
export interface Runtime {
  readonly name: "deno" | "bun" | "node";
  /** The path of the runtime's executable. */
  readonly path: string;
}

/** The runtime of this process. */
export const OWN_RUNTIME: Runtime = {
  name: "Deno" in globalThis ? "deno" : "Bun" in globalThis ? "bun" : "node",
  path: process.execPath,
};

const JAVASCRIPT_FILE_PATTERN = /\.[cm]?js$/;

/** Returns the arguments that a runtime needs before the path of a source file. */
export function runtimeArgumentsFor(file: string, runtime: Runtime = OWN_RUNTIME): readonly string[] {
  if (runtime.name === "deno") return ["run", "-A"];
  // Turn off auto-install if muon has switched to Bun: Bun would download each missing package, which a user of another
  // runtime does not expect.
  if (runtime.name === "bun") return runtime === OWN_RUNTIME ? [] : ["--no-install"];
  // Load TypeScript through tsx if it is installed, because Node runs TypeScript, but not decorators.
  const tsxPath = JAVASCRIPT_FILE_PATTERN.test(file) ? undefined : findPackage("tsx", file);
  return tsxPath === undefined ? [] : ["--import", pathToFileURL(tsxPath).href];
}

/** Returns the arguments with which a runtime evaluates a script that imports a source file. */
export function evalArguments(
  script: string,
  { file, runtime }: { readonly file: string; readonly runtime: Runtime },
): readonly string[] {
  if (runtime.name === "deno") return ["eval", script];
  return [
    ...runtimeArgumentsFor(file, runtime),
    ...runtime.name === "bun" ? [] : ["--input-type=module"],
    "--eval",
    script,
  ];
}

/** Whether this process runs on Node, and would have to run a TypeScript file without tsx. */
export function lacksTsx(file: string): boolean {
  return OWN_RUNTIME.name === "node" && !JAVASCRIPT_FILE_PATTERN.test(file) &&
    findPackage("tsx", file) === undefined;
}

/**
 * Returns the main file of an installed package. It is resolved from the source file, then from the working directory,
 * and then from muon.
 */
export function findPackage(packageName: string, file: string): string | undefined {
  for (const basePath of [file, join(process.cwd(), "x"), import.meta.url]) {
    try {
      return createRequire(basePath).resolve(packageName);
    } catch {
      // The package is not installed here, so try the next location.
    }
  }
  return undefined;
}

/**
 * Returns the `tsconfig.json` whose `paths` tsx applies to all files. By default, that is the one for the working
 * directory.
 */
export function tsconfigOfTsx(): string | undefined {
  return process.env.TSX_TSCONFIG_PATH ?? nearestTsconfigPathOf(resolve("tsconfig.json"));
}

/** Returns a hint on why Node may fail to start a correct file, or `undefined` if no reason is known. */
export function runtimeHint(file: string, runtime: Runtime = OWN_RUNTIME): string | undefined {
  if (runtime.name !== "node" || JAVASCRIPT_FILE_PATTERN.test(file)) return undefined;
  if (lacksTsx(file)) return `Node runs decorators only through tsx: ${installCommand(["tsx"])}`;
  const nearestTsconfigPath = nearestTsconfigPathOf(file);
  if (
    nearestTsconfigPath === undefined || nearestTsconfigPath === tsconfigOfTsx() ||
    !readFileSync(nearestTsconfigPath, "utf8").includes('"paths"')
  ) {
    return undefined;
  }
  return `tsx does not read the paths in ${
    relative("", nearestTsconfigPath)
  }: move them to this folder's tsconfig.json, or use imports in package.json`;
}

function nearestTsconfigPathOf(file: string): string | undefined {
  return foldersAbove(file).map((folder) => join(folder, "tsconfig.json")).find((path) => existsSync(path));
}
