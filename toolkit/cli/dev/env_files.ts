/**
 * Lets a restarted service read the project's `.env` anew.
 *
 * @module
 */

import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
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

/** What the runtime had loaded at the start: the files, and the variables that do not come from the shell. */
let loaded: Readonly<Record<"files" | "names", readonly string[]>> | undefined;

/** Returns the variables of this process, without the old values of those that it has loaded from files. */
export function inheritedVariables(): NodeJS.ProcessEnv {
  if (loaded === undefined) {
    const files = loadedFiles();
    loaded = { files, names: namesLoadedFrom(files) };
  }
  const ofShell = variablesWithout(loaded.names);
  // Each process of Bun loads the files itself.
  return "Bun" in globalThis ? ofShell : { ...valuesIn(loaded.files, ofShell), ...ofShell };
}

function loadedFiles(): readonly string[] {
  if ("Bun" in globalThis) return ENV_FILES;
  if ("Deno" in globalThis) {
    // Deno does not show its flags to a program.
    return ENV_FILES.filter((file) =>
      namesIn(file).every((name) => name in process.env) && namesLoadedFrom([file]).length > 0
    );
  }
  return process.execArgv.flatMap((word, at, words) => {
    const flag = /^--env-file(?:-if-exists)?(?:=(.*))?$/.exec(word);
    return flag === null ? [] : flag[1] ?? words[at + 1]!;
  });
}

/** Returns the variables that have the values of some files. Any other value comes from the shell. */
function namesLoadedFrom(files: readonly string[]): readonly string[] {
  const values = valuesIn(files, variablesWithout(files.flatMap(namesIn)));
  return Object.keys(values).filter((name) => values[name] === process.env[name]);
}

/** Asks the runtime, which alone knows the order of the files and expands their values. */
function valuesIn(files: readonly string[], env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const names = files.flatMap(namesIn);
  if (names.length === 0) return {};
  const flags = "Bun" in globalThis
    ? []
    : files.filter((file) => existsSync(file)).map((file) => `--env-file=${file}`);
  const args = [...flags, "--print", "'muon.env' + JSON.stringify(process.env)"];
  // Deno's `spawnSync` adds the variables of this process to `env`.
  const { stdout } = "Deno" in globalThis
    ? new Deno.Command(process.execPath, {
      args: ["eval", "--no-config", ...args],
      env: env as Record<string, string>,
      clearEnv: true,
    }).outputSync()
    : spawnSync(process.execPath, args, { env: { ...env, ...RUNTIME_VARIABLES } });
  // A script that the project preloads may print, too.
  const all: NodeJS.ProcessEnv = JSON.parse(
    /muon\.env(\{[^\n]*\})/.exec(new TextDecoder().decode(stdout ?? undefined))?.[1] ?? "{}",
  );
  return Object.fromEntries(Object.entries(all).filter(([name]) => names.includes(name)));
}

function namesIn(file: string): readonly string[] {
  try {
    return Object.keys(parseEnv(readFileSync(file, "utf8")));
  } catch {
    return []; // The runtime has not read such a file either.
  }
}

function variablesWithout(names: readonly string[]): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !names.includes(name)));
}
