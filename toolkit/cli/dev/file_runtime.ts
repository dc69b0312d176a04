/**
 * Chooses the runtime for a user's file. `npx` and `bunx` start the command on Node, whichever runtime the project uses.
 *
 * @module
 */

import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { foldersAbove } from "./paths.ts";
import { evalArguments, lacksTsx, OWN_RUNTIME, type Runtime, RUNTIME_VARIABLES } from "./program.ts";

/** The files that show which runtime a project uses. */
const PROJECT_FILES: Readonly<Record<string, "deno" | "bun">> = {
  "deno.json": "deno",
  "deno.jsonc": "deno",
  "bun.lock": "bun",
  "bun.lockb": "bun",
};

/** A probe that takes longer than this, in ms, counts as passed. Deno may be downloading packages. */
const PROBE_TIMEOUT = 15_000;

/** Options of {@link runtimeFor}. */
export interface ProbeOptions {
  /** The arguments that the runtime will get before the file. @default {[]} */
  readonly runtimeArgs?: readonly string[];
  /** Code that provides modules which the file imports. @default {none} */
  readonly prelude?: string | undefined;
  /** Ends the probes. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Returns the first of these runtimes that is installed and can load a file: the runtime of this process, the runtime of
 * the file's project, and, if Node lacks tsx, Bun and Deno. None of the file's code runs.
 *
 * If no runtime can load the file, the result is the runtime that will report the file's fault best.
 *
 * @param file An absolute path.
 */
export async function runtimeFor(file: string, options: ProbeOptions = {}): Promise<Runtime> {
  const names = new Set([projectRuntime(file), ...lacksTsx(file) ? ["bun", "deno"] as const : []]);
  const others: Runtime[] = [];
  for (const name of names) {
    const path = name === undefined || name === OWN_RUNTIME.name ? undefined : await findRuntime(name);
    if (path !== undefined) others.push({ name: name!, path });
  }
  if (others.length === 0) return OWN_RUNTIME;
  for (const runtime of [OWN_RUNTIME, ...others]) {
    if (await canLoad(file, (script) => evalArguments(script, { file, runtime }), { ...options, runtime })) {
      return runtime;
    }
  }
  // Node would report the first decorator, and not the fault.
  return lacksTsx(file) ? others[0]! : OWN_RUNTIME;
}

/** Returns the runtime that the nearest manifest or lock file above a file belongs to. */
export function projectRuntime(file: string): "deno" | "bun" | undefined {
  for (const folder of foldersAbove(file)) {
    const found = Object.keys(PROJECT_FILES).find((name) => existsSync(join(folder, name)));
    if (found !== undefined) return PROJECT_FILES[found];
  }
  return undefined;
}

/** Whether Node can load a file without tsx. */
export function nodeCanLoad(file: string): Promise<boolean> {
  const argumentsOf = (
    script: string,
  ): string[] => [...process.execArgv, "--input-type=module", "--eval", script];
  return canLoad(file, argumentsOf, { runtime: OWN_RUNTIME });
}

/** Whether a runtime can parse a file and all that it imports, and finds all those modules. */
async function canLoad(
  file: string,
  argumentsOf: (script: string) => readonly string[],
  { runtime, runtimeArgs = [], prelude = "", signal }: ProbeOptions & { readonly runtime: Runtime },
): Promise<boolean> {
  // A runtime links all modules before it evaluates the first, and the first module ends the process.
  const imports = [moduleOf("process.exit(0)"), pathToFileURL(file).href];
  const graph = moduleOf(imports.map((url) => `import ${JSON.stringify(url)};`).join(""));
  const args = argumentsOf(`${prelude}\nawait import(${JSON.stringify(graph)});`);
  // Deno's first argument is its command.
  const all = args.toSpliced(runtime.name === "deno" ? 1 : 0, 0, ...runtimeArgs)
    .filter((word) => !/^--(?:inspect|watch|hot)/.test(word));
  return await new Promise((resolve) => {
    const env = { ...process.env, ...RUNTIME_VARIABLES };
    const options = { env, signal, timeout: PROBE_TIMEOUT, killSignal: "SIGKILL" } as const;
    execFile(runtime.path, all, options, (error) => resolve(error === null || error.killed === true));
  });
}

function moduleOf(source: string): string {
  return `data:text/javascript,${encodeURIComponent(source)}`;
}

/** Returns the executable behind a command on the PATH. That command may be a launcher, which passes no signals on. */
function findRuntime(name: "deno" | "bun"): Promise<string | undefined> {
  const args = [...name === "deno" ? ["eval", "--no-config"] : [], "--print", "process.execPath"];
  return new Promise((resolve) => {
    // In the project's folder, Bun would run what `bunfig.toml` preloads.
    const options = { cwd: foldersAbove(process.cwd()).at(-1), timeout: PROBE_TIMEOUT };
    execFile(name, args, options, (error, stdout) => resolve(error === null ? stdout.trim() : undefined));
  });
}

/** Remembers the runtime of each entry file of `muon dev`, so that a restart needs no probe. */
export class FileRuntimes {
  readonly #options: ProbeOptions;
  readonly #chosen = new Map<string, Promise<Runtime>>();

  constructor(options: ProbeOptions) {
    this.#options = options;
  }

  /** Returns the runtime of a file. */
  of(file: string): Promise<Runtime> {
    if (!this.#chosen.has(file)) this.#chosen.set(file, runtimeFor(file, this.#options));
    return this.#chosen.get(file)!;
  }

  /** Chooses the runtime of a file again, and does not remember the result: the file may have a fault. */
  chooseAgain(file: string): Promise<Runtime> {
    this.forget(file);
    return runtimeFor(file, this.#options);
  }

  /** Makes the next start of a file choose again. Call this when a start has failed. */
  forget(file: string): void {
    this.#chosen.delete(file);
  }
}
