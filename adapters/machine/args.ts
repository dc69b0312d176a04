/**
 * Parses command lines with `node:util`.
 *
 * @module
 */

import process from "node:process";
import type { FlagSpec, ParsedArgs } from "../../runtime/system/platform.ts";

/**
 * Parses a command line strictly.
 *
 * @throws {TypeError} If a flag is unknown or its value is missing. The message names the flag.
 *
 * @example
 * ```ts
 * parseArgs(["--registry", "memory"], { registry: { type: "string" } }).values.registry; // "memory"
 * ```
 */
export function parseArgs(args: readonly string[], flags: Readonly<Record<string, FlagSpec>>): ParsedArgs {
  // Not a static import: `node:util` is slow to load on Bun, and a start does not need it.
  const { values, positionals } = process.getBuiltinModule("node:util").parseArgs({
    args: [...args],
    options: flags,
    strict: true,
    allowPositionals: true,
  });
  return { values: values as ParsedArgs["values"], positionals };
}
