/**
 * Chooses the runtime for a user's file. `npx` and `bunx` start the command on Node, whichever runtime the project uses.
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
const PROJECT_FILES: Readonly<Record<string, "deno" | "bun">> = {
  "deno.json": "deno",
  "deno.jsonc": "deno",
  "bun.lock": "bun",
  "bun.lockb": "bun",
};

/** A probe that takes longer than this, in ms, counts as passed. Deno may be downloading packages. */
const PROBE_TIMEOUT = 15_000;

/** Arguments that every runtime takes. Any other argument is meant for the runtime of this process. */
const PORTABLE_ARGUMENT = /^--(?:env-file|inspect)|^[^-]/;

/** What the choice of a runtime depends on, besides the file. */
export interface ChoiceOptions {
  /** The arguments that the runtime will get before the file. @default {[]} */
  readonly runtimeArgs?: readonly string[];
  /** Code that provides modules which the file imports. @default {none} */
  readonly prelude?: string | undefined;
  /** Ends the probes. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Returns the runtime on which to start a file: that of this process, unless that is a Node without tsx and cannot load the
 * file. Only this common case is probed in advance, because Bun evaluates CommonJS files while it links them.
 *
 * @param file An absolute path.
 */
export async function firstRuntime(file: string, options: ChoiceOptions = {}): Promise<Runtime> {
  const [other] = lacksTsx(file) ? await otherRuntimes(file, options) : [];
  return other === undefined || await canLoad(file, { ...options, runtime: OWN_RUNTIME })
    ? OWN_RUNTIME
    : other;
}

/** Returns a runtime that can load a file, if its start has failed because the runtime `failed` cannot. */
export async function nextRuntime(
  file: string,
  { failed, ...options }: ChoiceOptions & { readonly failed: Runtime },
): Promise<Runtime | undefined> {
  const rest = [OWN_RUNTIME, ...await otherRuntimes(file, options)].filter(({ name }) =>
    name !== failed.name
  );
  if (rest.length === 0 || await canLoad(file, { ...options, runtime: failed })) return undefined;
  for (const runtime of rest) if (await canLoad(file, { ...options, runtime })) return runtime;
  return undefined;
}

/** Returns those of these runtimes that are installed: the project's, and then Bun and Deno if Node lacks tsx. */
async function otherRuntimes(file: string, { runtimeArgs = [] }: ChoiceOptions): Promise<readonly Runtime[]> {
  if (!runtimeArgs.every((word) => PORTABLE_ARGUMENT.test(word))) return [];
  const others: Runtime[] = [];
  for (const name of new Set([projectRuntime(file), ...lacksTsx(file) ? ["bun", "deno"] as const : []])) {
    if (name === undefined || name === OWN_RUNTIME.name) continue;
    const path = await findRuntime(name);
    if (path !== undefined) others.push({ name, path });
  }
  return others;
}

/** Returns the runtime that the nearest manifest or lock file above a file belongs to. */
function projectRuntime(file: string): "deno" | "bun" | undefined {
  for (const folder of foldersAbove(file)) {
    const found = Object.keys(PROJECT_FILES).find((name) => existsSync(join(folder, name)));
    if (found !== undefined) return PROJECT_FILES[found];
  }
  return undefined;
}

/** Whether Node can load a file with only the arguments of this process, and so perhaps without tsx. */
export function nodeCanLoad(file: string): Promise<boolean> {
  return passes(OWN_RUNTIME, [...process.execArgv, "--input-type=module", "--eval", probeOf(file)]);
}

/** Whether a runtime can parse a file and its static imports, and finds all those modules. */
function canLoad(
  file: string,
  { runtime, runtimeArgs = [], prelude = "", signal }: ChoiceOptions & { readonly runtime: Runtime },
): Promise<boolean> {
  // `deno run` takes the configuration beside its file, and `deno eval` that of the working directory.
  const cwd = runtime.name === "deno" ? dirname(file) : undefined;
  // Node also takes NODE_OPTIONS from an `--env-file`.
  const own = runtime.name === "node" ? runtimeArgs.filter((word) => !word.startsWith("--inspect")) : [];
  const script = evalArguments(`${prelude}\n${probeOf(file)}`, { file, runtime });
  return passes(runtime, [...own, ...script], { cwd, signal });
}

/** A runtime links all modules of this script before it evaluates the first, and the first module ends the process. */
function probeOf(file: string): string {
  const imports = [moduleOf("process.exit(0)"), pathToFileURL(file).href];
  return `await import(${
    JSON.stringify(moduleOf(imports.map((url) => `import ${JSON.stringify(url)};`).join("")))
  });`;
}

function passes(
  runtime: Runtime,
  args: readonly string[],
  options: { readonly cwd?: string | undefined; readonly signal?: AbortSignal | undefined } = {},
): Promise<boolean> {
  // A CommonJS file that Bun evaluates must not reach the user's services.
  const env = { ...process.env, ...RUNTIME_VARIABLES, MUON_REGISTRY: "memory", MUON_BROKER: "memory" };
  return new Promise((resolve) => {
    const limits = { timeout: PROBE_TIMEOUT, killSignal: "SIGKILL" } as const;
    execFile(
      runtime.path,
      args,
      { ...options, ...limits, env },
      (error) => resolve(error === null || error.killed === true),
    );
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

/** Remembers the runtime of each entry file of `muon dev`. A file that runs on the command's runtime is not probed again. */
export class FileRuntimes {
  readonly #options: ChoiceOptions;
  readonly #chosen = new Map<string, Promise<Runtime>>();

  constructor(options: ChoiceOptions) {
    this.#options = options;
  }

  /** Returns the runtime of a file's latest start. */
  of(file: string): Promise<Runtime> {
    return this.#chosen.get(file) ?? this.choose(file);
  }

  /** Returns the runtime for a new start. A file returns to the command's runtime, as only a typing error may have kept it away. */
  choose(file: string): Promise<Runtime> {
    const own = { ...this.#options, runtime: OWN_RUNTIME };
    const choice =
      this.#chosen.get(file)?.then(async (last) =>
        last === OWN_RUNTIME || await canLoad(file, own) ? OWN_RUNTIME : last
      ) ??
        firstRuntime(file, this.#options);
    this.#chosen.set(file, choice);
    return choice;
  }

  /** Notes that a start has failed. Returns whether the file has another runtime now. */
  async moveOn(file: string, failed: Runtime): Promise<boolean> {
    const next = await nextRuntime(file, { ...this.#options, failed });
    if (next !== undefined) this.#chosen.set(file, Promise.resolve(next));
    return next !== undefined;
  }
}
