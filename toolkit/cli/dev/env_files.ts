/**
 * Gives `muon dev` and its services the current values from the project's `.env` files.
 *
 * @module
 */

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import process from "node:process";
import { isDeepStrictEqual, parseEnv } from "node:util";
import { projectRuntime } from "./file_runtime.ts";

/** The files in the working directory from which Bun and most libraries load variables. A later file wins. */
export const ENV_FILES: readonly string[] = [
  ".env",
  ".env.development",
  ".env.local",
  ".env.development.local",
];

/** The files whose variables this process had at its start, and the values that the files had then. */
let loaded: { readonly files: readonly string[]; readonly values: NodeJS.ProcessEnv } | undefined;

/**
 * Returns the environment for a child process. A variable that this process has from a `.env` file follows the edits of
 * that file. A variable with another value than the file's comes from the shell, and stays.
 */
export function inheritedVariables(): NodeJS.ProcessEnv {
  if (loaded === undefined) {
    const files = ENV_FILES.filter((file) => {
      const names = Object.keys(variablesOf(file));
      return names.length > 0 && names.every((name) => name in process.env);
    });
    loaded = { files, values: valuesIn(files) };
  }
  const { files, values } = loaded;
  const currentValues = valuesIn(files);
  if (isDeepStrictEqual(currentValues, values)) return process.env;
  // Each process of Bun loads the files itself. Bun has expanded a value with `$`, so that cannot be compared.
  const isBun = "Bun" in globalThis;
  const shellVariables = Object.entries(process.env).filter(([name, value]) =>
    values[name] !== value && !(isBun && values[name]?.includes("$"))
  );
  return { ...!isBun && currentValues, ...Object.fromEntries(shellVariables) };
}

/** Joins `--env-file` and its path with `=`, because Deno would run a separate path as the program. */
export function withJoinedEnvFiles(args: readonly string[]): readonly string[] {
  const takesNext = (index: number): boolean =>
    args[index] === "--env-file" && args[index + 1]?.startsWith("-") === false;
  return args.flatMap((arg, index) =>
    takesNext(index - 1) ? [] : takesNext(index) ? `${arg}=${args[index + 1]}` : arg
  );
}

/**
 * Gives this process the namespace and the registry from the files that its services will load. Otherwise it would wait
 * for them in another registry. As in each runtime, a variable of the shell wins.
 */
export function adoptRegistryVariables(runtimeArgs: readonly string[]): void {
  const namedFiles = runtimeArgs.flatMap((arg) =>
    arg === "--env-file" ? ".env" : /^--env-file(?:-if-exists)?=(.+)/.exec(arg)?.[1] ?? []
  );
  const isLoadedByBun = namedFiles.length === 0 &&
    projectRuntime(resolve(".env")) === "bun";
  // Note first which files this process has loaded by itself.
  inheritedVariables();
  for (const [name, value] of Object.entries(valuesIn(isLoadedByBun ? ENV_FILES : namedFiles))) {
    // Leave a value with `$` to the runtime, which may expand it.
    if (/^(MUON|MICRO)_(NAMESPACE$|REGISTRY)/.test(name) && !value?.includes("$")) {
      process.env[name] ??= value;
    }
  }
}

/** Returns the variables of some files. A later file wins. */
export function valuesIn(files: readonly string[]): NodeJS.ProcessEnv {
  return Object.assign({}, ...files.map(variablesOf));
}

function variablesOf(file: string): object {
  try {
    return parseEnv(new TextDecoder().decode(readFileSync(file)));
  } catch {
    return {}; // The runtime has not read a missing or unreadable file either.
  }
}
