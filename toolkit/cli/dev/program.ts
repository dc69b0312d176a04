/**
 * How this process starts another one that runs a source file.
 *
 * @module
 */

import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, relative, resolve } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { installCommand } from "../../../runtime/system/installer.ts";
import { foldersAbove } from "./paths.ts";

/** Whether this is the one binary that `bun build --compile` makes. With `BUN_BE_BUN` it runs files as Bun does. */
const isCompiled = "Bun" in globalThis && /\$bunfs|~BUN/.test(import.meta.url);

/** Variables that the runtime of this process needs to run a source file. */
export const RUNTIME_VARIABLES: Readonly<Record<string, string>> = isCompiled ? { BUN_BE_BUN: "1" } : {};

/** An installed runtime. */
export interface Runtime {
  readonly name: "deno" | "bun" | "node";
  /** Its executable. */
  readonly path: string;
}

/** The runtime of this process. */
export const OWN_RUNTIME: Runtime = {
  name: "Deno" in globalThis ? "deno" : "Bun" in globalThis ? "bun" : "node",
  path: process.execPath,
};

const JAVASCRIPT = /\.[cm]?js$/;

/** Arguments that a runtime needs before a source file. */
export function argumentsFor(file: string, runtime: Runtime = OWN_RUNTIME): readonly string[] {
  if (runtime.name === "deno") return ["run", "-A"];
  // Bun would download each missing package, which the user of another runtime does not expect.
  if (runtime.name === "bun") return runtime === OWN_RUNTIME ? [] : ["--no-install"];
  // Node runs TypeScript, but no decorators.
  const tsx = JAVASCRIPT.test(file) ? undefined : findPackage("tsx", file);
  return tsx === undefined ? [] : ["--import", pathToFileURL(tsx).href];
}

/** Arguments with which a runtime evaluates a script that imports a source file. */
export function evalArguments(
  script: string,
  { file, runtime }: { readonly file: string; readonly runtime: Runtime },
): readonly string[] {
  if (runtime.name === "deno") return ["eval", script];
  return [
    ...argumentsFor(file, runtime),
    ...runtime.name === "bun" ? [] : ["--input-type=module"],
    "--eval",
    script,
  ];
}

/** Whether this process runs on Node, and would have to run a TypeScript file without tsx. */
export function lacksTsx(file: string): boolean {
  return OWN_RUNTIME.name === "node" && !JAVASCRIPT.test(file) && findPackage("tsx", file) === undefined;
}

/** Returns the main file of a package that is installed for a source file, for the working directory or for muon. */
export function findPackage(name: string, file: string): string | undefined {
  for (const from of [file, join(process.cwd(), "x"), import.meta.url]) {
    try {
      return createRequire(from).resolve(name);
    } catch {
      // Not installed there.
    }
  }
  return undefined;
}

/** Returns the file whose `paths` tsx takes for all files: that of the working directory. */
export function tsconfigOfTsx(): string | undefined {
  return process.env.TSX_TSCONFIG_PATH ?? tsconfigFor(resolve("tsconfig.json"));
}

/** Returns why Node may fail to start a correct file; `undefined` if no reason is known. */
export function runtimeHint(file: string, runtime: Runtime = OWN_RUNTIME): string | undefined {
  if (runtime.name !== "node" || JAVASCRIPT.test(file)) return undefined;
  if (lacksTsx(file)) return `Node runs decorators only through tsx: ${installCommand(["tsx"])}`;
  const own = tsconfigFor(file);
  if (own === undefined || own === tsconfigOfTsx() || !readFileSync(own, "utf8").includes('"paths"')) {
    return undefined;
  }
  return `tsx does not read the paths in ${
    relative("", own)
  }: move them to this folder's tsconfig.json, or use imports in package.json`;
}

function tsconfigFor(file: string): string | undefined {
  return foldersAbove(file).map((folder) => join(folder, "tsconfig.json")).find((path) => existsSync(path));
}
