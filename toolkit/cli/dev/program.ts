/**
 * How this process starts another one that runs a source file, on the same runtime.
 *
 * @module
 */

import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, relative, resolve } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { foldersAbove } from "./paths.ts";

/** Whether this is the one binary that `bun build --compile` makes. With `BUN_BE_BUN` it runs files as Bun does. */
const isCompiled = "Bun" in globalThis && /\$bunfs|~BUN/.test(import.meta.url);

/** Variables that the runtime of this process needs to run a source file. */
export const RUNTIME_VARIABLES: Readonly<Record<string, string>> = isCompiled ? { BUN_BE_BUN: "1" } : {};

/** Arguments that the runtime of this process needs before a source file. */
export function argumentsFor(file: string): readonly string[] {
  if ("Deno" in globalThis) return ["run", "-A"];
  if ("Bun" in globalThis || /\.[cm]?js$/.test(file)) return [];
  // Node runs TypeScript, but no decorators.
  const tsx = findPackage("tsx", file);
  return tsx === undefined ? [] : ["--import", pathToFileURL(tsx).href];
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
export function runtimeHint(file: string): string | undefined {
  if ("Deno" in globalThis || "Bun" in globalThis || /\.[cm]?js$/.test(file)) return undefined;
  if (findPackage("tsx", file) === undefined) return "Node runs decorators only through tsx: npm install tsx";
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
