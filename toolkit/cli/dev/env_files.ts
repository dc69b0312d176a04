/**
 * Lets a restarted service read the project's `.env` anew.
 *
 * @module
 */

import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import process from "node:process";
import { parseEnv } from "node:util";
import { RUNTIME_VARIABLES } from "./program.ts";

/** The files in the working directory from which Bun and most libraries load variables during development. */
export const ENV_FILES: readonly string[] = [
  ".env",
  ".env.local",
  ".env.development",
  ".env.development.local",
];

let loaded: readonly string[] | undefined;

/** Returns the variables of this process, without those that Bun has loaded from files. Their old values would win. */
export function inheritedVariables(): NodeJS.ProcessEnv {
  loaded ??= "Bun" in globalThis ? loadedByBun() : [];
  return variablesWithout(loaded);
}

/** Asks Bun, which alone knows the order of the files and expands their values. Any other value comes from the shell. */
function loadedByBun(): readonly string[] {
  const names = ENV_FILES.flatMap(namesIn);
  if (names.length === 0) return [];
  const env = { ...variablesWithout(names), ...RUNTIME_VARIABLES };
  const { stdout, status } = spawnSync(process.execPath, ["--print", "JSON.stringify(process.env)"], { env });
  // A script that the project preloads may print, too.
  return status === 0
    ? names.filter((name) => stdout.includes(`"${name}":${JSON.stringify(process.env[name])}`))
    : [];
}

function namesIn(file: string): readonly string[] {
  try {
    return Object.keys(parseEnv(readFileSync(file, "utf8")));
  } catch {
    return []; // Bun has not read such a file either.
  }
}

function variablesWithout(names: readonly string[]): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !names.includes(name)));
}
