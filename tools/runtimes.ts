/**
 * The three runtimes of the project: where their pinned binaries are, and how each runs a file.
 *
 * Binaries are never called by name alone. In a `deno task`, `deno`, `bun`, `node` and `tsx` are files of
 * `node_modules/.bin`, which Deno's shell would run as JavaScript on Deno.
 *
 * @module
 */

import { existsSync, readdirSync } from "node:fs";
import { dirname, join, resolve, sep } from "node:path";
import process from "node:process";
import { fileURLToPath, pathToFileURL } from "node:url";
import "./test/without_runner.ts";

/** A runtime that muon runs on. */
export type Runtime = "deno" | "bun" | "node";

/** All runtimes, in display order. */
export const RUNTIMES: readonly Runtime[] = ["deno", "bun", "node"];

/** The project's root. */
export const ROOT: string = dirname(dirname(fileURLToPath(import.meta.url)));

/** A program with its arguments. */
export interface Command {
  /** Absolute path of the binary. */
  readonly file: string;
  /** Its arguments. */
  readonly args: readonly string[];
  /** Environment variables that it needs. */
  readonly env: Readonly<Record<string, string>>;
}

/** Returns the runtime of this process. */
export function currentRuntime(): Runtime {
  if ("Deno" in globalThis) return "deno";
  return "Bun" in globalThis ? "bun" : "node";
}

/**
 * Finds the pinned binary of a runtime.
 *
 * @throws {Error} If it is not installed. The message says how to install it.
 */
export function binaryOf(runtime: Runtime): string {
  const found = candidates(runtime).find((path) => existsSync(path));
  if (found !== undefined) return found;
  throw new Error(
    `${runtime} is not in node_modules. Run "npm ci"; if npm is set to run no install scripts, ` +
      `"npm ci --ignore-scripts=false": bun and node put their binaries in place by one.`,
  );
}

/**
 * Returns the command that runs a TypeScript file of this project.
 *
 * Node reads TypeScript through tsx, which uses one `tsconfig.json` per process, for example for the kind of
 * decorators. Deno and Bun use the one for the file's folder, so Node gets the same.
 *
 * @param script The file's path, absolute or from the project's root.
 * @param args Arguments for the file.
 *
 * @example
 * ```ts
 * const { file, args, env } = runCommand("node", "examples/greeter/main.ts");
 * spawn(file, args, { env: { ...process.env, ...env } });
 * ```
 */
export function runCommand(runtime: Runtime, script: string, args: readonly string[] = []): Command {
  const path = resolve(ROOT, script);
  const file = binaryOf(runtime);
  switch (runtime) {
    case "deno":
      return {
        file,
        args: ["run", "-A", "--no-check", "--quiet", ...denoConfigFor(path), path, ...args],
        env: {},
      };
    case "bun":
      return { file, args: [path, ...args], env: {} };
    case "node":
      return { file, args: [...loaderFor(path), path, ...args], env: { TSX_TSCONFIG_PATH: configFor(path) } };
  }
}

/**
 * Returns the command that runs test files and writes a JUnit report. Errors that Deno would ignore go to the file
 * that the variable `MUON_TEST_UNCAUGHT` names (tools/test/uncaught.ts).
 *
 * @param scripts The files' paths, absolute or from the project's root. Only Bun takes more than one.
 * @param options `report`: absolute path of the report. `timeout`: maximum duration of a test in ms, for runtimes with
 * their own limit (Bun's default is 5000). `shared`: the folder of the run. `bail`: Deno and Bun stop at the first failure.
 */
export function testCommand(
  runtime: Runtime,
  scripts: readonly string[],
  options: {
    readonly report: string;
    readonly timeout: number;
    readonly shared?: string;
    readonly bail?: boolean;
  },
): Command {
  const paths = scripts.map((script) => resolve(ROOT, script));
  const path = paths[0]!;
  const { report, timeout, shared, bail } = options;
  const file = binaryOf(runtime);
  switch (runtime) {
    case "deno":
      return {
        file,
        args: [
          "test",
          "-A",
          "--no-check",
          // deno.json leaves the long tests out, even if the command line names them.
          `--ignore=!${path}`,
          ...denoConfigFor(path),
          // Deno's own KV passes the tests of the denokv registry, too.
          "--unstable-kv",
          `--preload=${join(ROOT, "tools", "test", "uncaught.ts")}`,
          `--junit-path=${report}`,
          ...bail ? ["--fail-fast"] : [],
          path,
        ],
        env: {},
      };
    case "bun": {
      const reporter = ["--reporter=junit", `--reporter-outfile=${report}`];
      const limits = [`--timeout=${timeout}`, ...bail ? ["--bail"] : []];
      return { file, args: ["test", ...limits, ...reporter, ...paths], env: {} };
    }
    case "node": {
      const shown = ["--test-reporter=spec", "--test-reporter-destination=stdout"];
      const reporter = ["--test-reporter=junit", `--test-reporter-destination=${report}`];
      return {
        file,
        args: [...loaderFor(path, shared), ...shown, ...reporter, path],
        env: { TSX_TSCONFIG_PATH: configFor(path) },
      };
    }
  }
}

function candidates(runtime: Runtime): string[] {
  const modules = join(ROOT, "node_modules");
  const exe = process.platform === "win32" ? ".exe" : "";
  switch (runtime) {
    case "deno": {
      // The binary is in the platform's package. npm's install script links it into the other one.
      const scope = join(modules, "@deno");
      const platforms = existsSync(scope) ? readdirSync(scope) : [];
      return [
        join(modules, "deno", `deno${exe}`),
        ...platforms.map((name) => join(scope, name, `deno${exe}`)),
      ];
    }
    case "bun":
      return [join(modules, "bun", "bin", "bun.exe")];
    case "node":
      return [join(modules, "node", "bin", `node${exe}`)];
  }
}

/** The examples have a configuration of their own, which may download packages. Tasks and tests use that of the root. */
function denoConfigFor(path: string): string[] {
  return path.startsWith(join(ROOT, "examples") + sep) ? [`--config=${join(ROOT, "deno.json")}`] : [];
}

/** tsx, which users have, or in a run of the tests a quicker loader for the project's own files. */
function loaderFor(path: string, shared = process.env.MUON_TEST_SHARED): string[] {
  if (
    shared !== undefined && path.startsWith(ROOT + sep) && hasRootConfig(path)
  ) {
    const query = new URLSearchParams({ cache: join(shared, ".node") });
    return ["--import", `${pathToFileURL(join(ROOT, "tools", "node_loader.js"))}?${query}`];
  }
  return ["--import", pathToFileURL(join(ROOT, "node_modules", "tsx", "dist", "loader.mjs")).href];
}

/** Whether the root's `tsconfig.json` applies to a file. Deno and Node use one configuration for a whole process. */
export function hasRootConfig(path: string): boolean {
  return configFor(path) === join(ROOT, "tsconfig.json");
}

function configFor(path: string): string {
  for (let folder = dirname(path); folder.startsWith(ROOT); folder = dirname(folder)) {
    const config = join(folder, "tsconfig.json");
    if (existsSync(config)) return config;
  }
  return join(ROOT, "tsconfig.json");
}
