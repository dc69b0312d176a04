/**
 * Gives a restarted service the current values from the project's `.env` files.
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

/**
 * What the runtime loaded when this process started: the `.env` files, and the names of the variables that came from
 * those files instead of the shell.
 */
let envLoadedAtStart: Readonly<Record<"files" | "names", readonly string[]>> | undefined;

/**
 * Returns the environment for a child process: the variables of this process, without the stale values that were loaded
 * from `.env` files at the start.
 */
export function inheritedVariables(): NodeJS.ProcessEnv {
  if (envLoadedAtStart === undefined) {
    const files = loadedEnvFiles();
    envLoadedAtStart = { files, names: namesLoadedFrom(files) };
  }
  const shellVariables = variablesWithout(envLoadedAtStart.names);
  // Add the current values of the files, except on Bun, where each process loads the files itself.
  return "Bun" in globalThis
    ? shellVariables
    : { ...variableValuesIn(envLoadedAtStart.files, shellVariables), ...shellVariables };
}

function loadedEnvFiles(): readonly string[] {
  if ("Bun" in globalThis) return ENV_FILES;
  if ("Deno" in globalThis) {
    // Infer the loaded files from the variables, because Deno does not show its own flags to a program.
    return ENV_FILES.filter((file) =>
      variableNamesIn(file).every((name) => name in process.env) && namesLoadedFrom([file]).length > 0
    );
  }
  return process.execArgv.flatMap((argument, index, allArguments) => {
    const flagMatch = /^--env-file(?:-if-exists)?(?:=(.*))?$/.exec(argument);
    return flagMatch === null ? [] : flagMatch[1] ?? allArguments[index + 1]!;
  });
}

/**
 * Returns the names of the variables whose value in this process equals their value in the given files. Any other value
 * comes from the shell.
 */
function namesLoadedFrom(files: readonly string[]): readonly string[] {
  const valueByName = variableValuesIn(files, variablesWithout(files.flatMap(variableNamesIn)));
  return Object.keys(valueByName).filter((name) => valueByName[name] === process.env[name]);
}

/**
 * Returns the values of the variables in some `.env` files. It runs the runtime in a child process to get them, because
 * only the runtime knows the order of the files and how it expands their values.
 */
function variableValuesIn(files: readonly string[], env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const variableNames = files.flatMap(variableNamesIn);
  if (variableNames.length === 0) return {};
  const envFileFlags = "Bun" in globalThis
    ? []
    : files.filter((file) => existsSync(file)).map((file) => `--env-file=${file}`);
  const args = [...envFileFlags, "--print", "'muon.env' + JSON.stringify(process.env)"];
  // Use `Deno.Command` on Deno, because Deno's `spawnSync` adds the variables of this process to `env`.
  const { stdout } = "Deno" in globalThis
    ? new Deno.Command(process.execPath, {
      args: ["eval", "--no-config", ...args],
      env: env as Record<string, string>,
      clearEnv: true,
    }).outputSync()
    : spawnSync(process.execPath, args, { env: { ...env, ...RUNTIME_VARIABLES } });
  // Search the output for the marker, because a script that the project preloads may print something too.
  const childEnv: NodeJS.ProcessEnv = JSON.parse(
    /muon\.env(\{[^\n]*\})/.exec(new TextDecoder().decode(stdout ?? undefined))?.[1] ?? "{}",
  );
  return Object.fromEntries(Object.entries(childEnv).filter(([name]) => variableNames.includes(name)));
}

function variableNamesIn(file: string): readonly string[] {
  try {
    return Object.keys(parseEnv(readFileSync(file, "utf8")));
  } catch {
    return []; // Ignore an unreadable file, which the runtime has not read either.
  }
}

function variablesWithout(excludedNames: readonly string[]): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !excludedNames.includes(name)));
}
