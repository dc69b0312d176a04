/**
 * Gives a restarted service the current values from the project's `.env` files.
 *
 * @module
 */

import { readFileSync } from "node:fs";
import process from "node:process";
import { isDeepStrictEqual, parseEnv } from "node:util";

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

function valuesIn(files: readonly string[]): NodeJS.ProcessEnv {
  return Object.assign({}, ...files.map(variablesOf));
}

function variablesOf(file: string): object {
  try {
    return parseEnv(new TextDecoder().decode(readFileSync(file)));
  } catch {
    return {}; // The runtime has not read a missing or unreadable file either.
  }
}
