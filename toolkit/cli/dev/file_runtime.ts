/**
 * Chooses the runtime for a user's file. This is needed because `npx` and `bunx` start the command on Node, regardless
 * of which runtime the project uses.
 *
 * @module
 */

import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { foldersAbove } from "./paths.ts";
import { evalArguments, lacksTsx, OWN_RUNTIME, type Runtime, RUNTIME_VARIABLES } from "./program.ts";

/** The files that show which runtime a project uses. */
const RUNTIME_BY_PROJECT_FILE: Readonly<Record<string, "deno" | "bun">> = {
  "deno.json": "deno",
  "deno.jsonc": "deno",
  "bun.lock": "bun",
  "bun.lockb": "bun",
};

/**
 * Timeout of a probe that tests whether a runtime can load a file, in ms. A probe that times out counts as passed,
 * because Deno may be downloading packages.
 */
const PROBE_TIMEOUT = 15_000;

/**
 * Matches the arguments that every runtime accepts. Any other argument is assumed to be meant for the runtime of this
 * process.
 */
const PORTABLE_ARGUMENT = /^--(?:env-file|inspect)|^[^-]/;

/** What the choice of a runtime depends on, besides the file. */
export interface RuntimeChoiceOptions {
  /** The arguments that the runtime will get before the file. @default {[]} */
  readonly runtimeArgs?: readonly string[];
  /** Code that runs before the file, and provides stubs for modules that the file imports. @default {none} */
  readonly prelude?: string | undefined;
  /** Aborts the probe processes. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Returns the runtime on which to start a file first. That is the runtime of this process, unless it is Node without
 * tsx and cannot load the file. Only this common case is probed before the start, because on Bun a probe has side
 * effects: Bun evaluates CommonJS files while it links them.
 *
 * @param file An absolute path.
 */
export async function initialRuntimeFor(file: string, options: RuntimeChoiceOptions = {}): Promise<Runtime> {
  const [alternativeRuntime] = lacksTsx(file) ? await otherRuntimes(file, options) : [];
  return alternativeRuntime === undefined || await canRuntimeLoad(file, { ...options, runtime: OWN_RUNTIME })
    ? OWN_RUNTIME
    : alternativeRuntime;
}

/**
 * Returns another runtime that can load a file whose start has failed. Returns `undefined` if there is none, or if the
 * runtime `failed` can load the file, so that the failure had another cause.
 */
export async function fallbackRuntimeFor(
  file: string,
  { failed: failedRuntime, ...options }: RuntimeChoiceOptions & { readonly failed: Runtime },
): Promise<Runtime | undefined> {
  const candidateRuntimes = [OWN_RUNTIME, ...await otherRuntimes(file, options)].filter(({ name }) =>
    name !== failedRuntime.name
  );
  if (candidateRuntimes.length === 0 || await canRuntimeLoad(file, { ...options, runtime: failedRuntime })) {
    return undefined;
  }
  for (const runtime of candidateRuntimes) {
    if (await canRuntimeLoad(file, { ...options, runtime })) return runtime;
  }
  return undefined;
}

/**
 * Returns the installed alternatives to the runtime of this process: first the project's runtime, and then Bun and Deno
 * if Node lacks tsx.
 */
async function otherRuntimes(
  file: string,
  { runtimeArgs = [] }: RuntimeChoiceOptions,
): Promise<readonly Runtime[]> {
  if (!runtimeArgs.every((argument) => PORTABLE_ARGUMENT.test(argument))) return [];
  const runtimes: Runtime[] = [];
  for (const name of new Set([projectRuntime(file), ...lacksTsx(file) ? ["bun", "deno"] as const : []])) {
    if (name === undefined || name === OWN_RUNTIME.name) continue;
    const path = await findRuntimeExecutable(name);
    if (path !== undefined) runtimes.push({ name, path });
  }
  return runtimes;
}

/** Returns the runtime that the project uses, judged by the nearest manifest or lock file above a file. */
export function projectRuntime(file: string): "deno" | "bun" | undefined {
  for (const folder of foldersAbove(file)) {
    const projectFileName = Object.keys(RUNTIME_BY_PROJECT_FILE).find((name) =>
      existsSync(join(folder, name))
    );
    if (projectFileName !== undefined) return RUNTIME_BY_PROJECT_FILE[projectFileName];
  }
  return undefined;
}

/** Returns whether Node can load a file with only the Node arguments of this process, which may not include tsx. */
export function nodeCanLoad(file: string): Promise<boolean> {
  return runProbe(OWN_RUNTIME, [...process.execArgv, "--input-type=module", "--eval", probeScriptOf(file)]);
}

/** Returns whether a runtime can parse a file and its static imports, and can find all those modules. */
function canRuntimeLoad(
  file: string,
  { runtime, runtimeArgs = [], prelude: preludeSource = "", signal }: RuntimeChoiceOptions & {
    readonly runtime: Runtime;
  },
): Promise<boolean> {
  // Probe in the file's folder on Deno: `deno run` uses the configuration next to its file, but `deno eval` uses that
  // of the working directory.
  const cwd = runtime.name === "deno" ? dirname(file) : undefined;
  // Pass the runtime arguments to Node, because an `--env-file` among them may set `NODE_OPTIONS`.
  const nodeArgs = runtime.name === "node"
    ? runtimeArgs.filter((argument) => !argument.startsWith("--inspect"))
    : [];
  const probeArgs = evalArguments(`${preludeSource}\n${probeScriptOf(file)}`, { file, runtime });
  return runProbe(runtime, [...nodeArgs, ...probeArgs], { cwd, signal });
}

/**
 * Returns a script that checks that a file can be loaded, without running the file. The runtime links all imported
 * modules before it evaluates the first one, and that first module exits the process.
 */
function probeScriptOf(file: string): string {
  const importUrls = [dataUrlOf("process.exit(0)"), pathToFileURL(file).href];
  return `await import(${
    JSON.stringify(dataUrlOf(importUrls.map((url) => `import ${JSON.stringify(url)};`).join("")))
  });`;
}

function runProbe(
  runtime: Runtime,
  args: readonly string[],
  options: { readonly cwd?: string | undefined; readonly signal?: AbortSignal | undefined } = {},
): Promise<boolean> {
  // Use an in-memory registry and broker, so that a CommonJS file that Bun evaluates during the probe cannot reach the
  // user's services.
  const env = { ...process.env, ...RUNTIME_VARIABLES, MUON_REGISTRY: "memory", MUON_BROKER: "memory" };
  return new Promise((resolve) => {
    const timeoutOptions = { timeout: PROBE_TIMEOUT, killSignal: "SIGKILL" } as const;
    execFile(
      runtime.path,
      args,
      { ...options, ...timeoutOptions, env },
      (error) => resolve(error === null || error.killed === true),
    );
  });
}

function dataUrlOf(source: string): string {
  return `data:text/javascript,${encodeURIComponent(source)}`;
}

/**
 * Returns the real executable of a runtime whose command is on the PATH. The command itself may be a launcher that does
 * not forward signals.
 */
function findRuntimeExecutable(name: "deno" | "bun"): Promise<string | undefined> {
  const args = [...name === "deno" ? ["eval", "--no-config"] : [], "--print", "process.execPath"];
  return new Promise((resolve) => {
    // Run in the root folder, because in the project's folder Bun would run the preload scripts of `bunfig.toml`.
    const options = { cwd: foldersAbove(process.cwd()).at(-1), timeout: PROBE_TIMEOUT };
    execFile(name, args, options, (error, stdout) => resolve(error === null ? stdout.trim() : undefined));
  });
}

/** Remembers the runtime of each entry file of `muon dev`. A file that runs on the command's runtime is not probed again. */
export class FileRuntimes {
  readonly #options: RuntimeChoiceOptions;
  readonly #runtimeByFile = new Map<string, Promise<Runtime>>();

  constructor(options: RuntimeChoiceOptions) {
    this.#options = options;
  }

  /** Returns the runtime that was chosen for a file's latest start. */
  currentRuntimeOf(file: string): Promise<Runtime> {
    return this.#runtimeByFile.get(file) ?? this.chooseRuntime(file);
  }

  /**
   * Chooses the runtime for a new start. A file goes back to the command's runtime as soon as that runtime can load it,
   * because the earlier failure may have been only a typo.
   */
  chooseRuntime(file: string): Promise<Runtime> {
    const ownRuntimeOptions = { ...this.#options, runtime: OWN_RUNTIME };
    const chosenRuntimePromise =
      this.#runtimeByFile.get(file)?.then(async (previousRuntime) =>
        previousRuntime === OWN_RUNTIME || await canRuntimeLoad(file, ownRuntimeOptions)
          ? OWN_RUNTIME
          : previousRuntime
      ) ??
        initialRuntimeFor(file, this.#options);
    this.#runtimeByFile.set(file, chosenRuntimePromise);
    return chosenRuntimePromise;
  }

  /**
   * Switches a file to another runtime after a failed start, if another one can load the file. Returns whether the file
   * was switched.
   */
  async switchAfterFailure(file: string, failedRuntime: Runtime): Promise<boolean> {
    const fallbackRuntime = await fallbackRuntimeFor(file, { ...this.#options, failed: failedRuntime });
    if (fallbackRuntime !== undefined) this.#runtimeByFile.set(file, Promise.resolve(fallbackRuntime));
    return fallbackRuntime !== undefined;
  }
}
