/**
 * The files that an entry file imports, found without running it: by `deno info`, by Bun's bundler, or on Node by esbuild,
 * which tsx installs.
 *
 * @module
 */

import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import type { BuildFailure, Plugin } from "esbuild";
import { isInside, isInstalled, realPath } from "./paths.ts";
import { findPackage, OWN_RUNTIME, type Runtime, RUNTIME_VARIABLES, tsconfigOfTsx } from "./program.ts";

/** What an entry file imports, also indirectly. */
export interface ImportGraph {
  /** Real paths, with that of the entry. Installed packages, muon and imports of types are left out. */
  readonly files: ReadonlySet<string>;
  /** False if files may be missing: an import cannot be resolved, a file cannot be parsed, or Node has no esbuild. */
  readonly isComplete: boolean;
  /** A file with a syntax error. */
  readonly broken?: string | undefined;
}

/** One search for imports. */
interface Search {
  readonly entry: string;
  readonly runtime: Runtime;
  readonly runtimeArgs: readonly string[];
  /** Notes an imported file, and returns whether its own imports matter. */
  visit(file: string): boolean;
}

type Outcome = Omit<ImportGraph, "files">;

/** Matches the files that can import others. */
export const SCRIPT: RegExp = /\.[cm]?[jt]sx?$/;
const MUON = /^@muon\/muon(?:\/|$)/;
/** Stands in for a module that is not read. A bundler lets any name be imported from it. */
const ANY_EXPORTS = 'export * from "node:fs"; export default 0;';

/**
 * Returns the import graph of an entry file. It never rejects: a graph that cannot be read is incomplete.
 *
 * @param runtimeArgs The arguments with which the runtime runs the file, such as `--conditions` or Deno's `--config`.
 */
export async function importGraph(
  file: string,
  runtimeArgs: readonly string[] = [],
  runtime: Runtime = OWN_RUNTIME,
): Promise<ImportGraph> {
  const entry = realPath(resolve(file));
  const files = new Set([entry]);
  // A project may import a clone of muon by its path.
  const clone = import.meta.url.endsWith(".ts")
    ? resolve(fileURLToPath(import.meta.url), "..", "..", "..", "..")
    : undefined;
  const isOfClone = (path: string): boolean =>
    clone !== undefined && isInside(path, clone) && !isInside(entry, clone);
  const visit = (imported: string): boolean => {
    const path = realPath(imported);
    if (isInstalled(path) || isOfClone(path)) return false;
    files.add(path);
    return true;
  };
  const ask = {
    deno: clone === undefined ? askDeno : askDenoOffline,
    bun: runtime === OWN_RUNTIME ? askBun : askNewBun,
    node: askEsbuild,
  }[runtime.name];
  return { files, ...await ask({ entry, runtime, runtimeArgs, visit }).catch(() => ({ isComplete: false })) };
}

/** A module in the output of `deno info --json`. */
interface DenoModule {
  readonly specifier: string;
  readonly error?: string;
  /** An import of types has no `code`. */
  readonly dependencies?: readonly {
    readonly specifier: string;
    readonly code?: { readonly specifier?: string };
  }[];
}

/** Asks without npm first, because `deno info` downloads all optional packages of a linked clone. */
async function askDenoOffline(search: Search): Promise<Outcome> {
  const outcome = await askDeno(search, ["--no-npm"]).catch(() => undefined);
  return outcome?.isComplete || outcome?.broken ? outcome : await askDeno(search);
}

async function askDeno(
  { entry, runtime, runtimeArgs, visit }: Search,
  more: readonly string[] = [],
): Promise<Outcome> {
  const flags = ["--config", "-c", "--import-map"].flatMap((flag) =>
    valuesOf(runtimeArgs, flag).flatMap((value) => [flag, value])
  );
  const { stdout } = await promisify(execFile)(runtime.path, [
    "info",
    "--json",
    "--no-lock",
    ...flags,
    ...more,
    entry,
  ], {
    maxBuffer: 2 ** 28,
  });
  const info: { roots: string[]; modules: DenoModule[]; redirects: Record<string, string> } = JSON.parse(
    stdout,
  );
  const modules = new Map(info.modules.map((module) => [module.specifier, module]));
  const reached = new Set(info.roots);
  // `deno info` cannot resolve with other conditions.
  let isComplete = valuesOf(runtimeArgs, "--conditions").length === 0;
  let broken: string | undefined;
  for (const url of reached) {
    if (!url.startsWith("file:") || !visit(fileURLToPath(url))) continue;
    const { error, dependencies = [] } = modules.get(url) ?? {};
    if (error !== undefined) isComplete = false;
    if (/SyntaxError|could not be parsed/.test(error ?? "")) broken ??= fileURLToPath(url);
    for (const { specifier, code } of dependencies) {
      if (code === undefined || MUON.test(specifier)) continue;
      if (code.specifier === undefined) isComplete = false;
      else reached.add(info.redirects[code.specifier] ?? code.specifier);
    }
  }
  return { isComplete, broken };
}

/** The part of the global `Bun` that bundles. */
interface BunBundler {
  build(options: object): Promise<{
    readonly success: boolean;
    readonly logs: readonly {
      readonly name: string;
      readonly level: string;
      readonly position: { readonly file: string } | null;
    }[];
  }>;
}

async function askBun(search: Search): Promise<Outcome> {
  const { success, logs } = await (globalThis as unknown as { readonly Bun: BunBundler }).Bun.build({
    entrypoints: [search.entry],
    target: "bun",
    conditions: valuesOf(search.runtimeArgs, "--conditions"),
    plugins: [visitor(search)],
    throw: false,
  });
  const error = logs.find(({ name, level }) => name === "BuildMessage" && level === "error");
  if (!success && error === undefined) return await askNewBun(search);
  return { isComplete: success, broken: error?.position?.file };
}

/** A process of Bun remembers that a package was missing, even after the package has been built or installed. */
async function askNewBun({ entry, runtime, runtimeArgs, visit }: Search): Promise<Outcome> {
  const folder = await mkdtemp(join(tmpdir(), "muon-imports-"));
  const metafile = join(folder, "imports.json");
  const conditions = valuesOf(runtimeArgs, "--conditions").map((name) => `--conditions=${name}`);
  const flags = ["--target=bun", "--external=@muon/muon", `--outdir=${folder}`, `--metafile=${metafile}`];
  try {
    await promisify(execFile)(runtime.path, ["build", entry, ...flags, ...conditions], {
      env: { ...process.env, ...RUNTIME_VARIABLES },
    });
    for (const file of Object.keys(JSON.parse(await readFile(metafile, "utf8")).inputs)) visit(resolve(file));
    return { isComplete: true };
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

async function askEsbuild(search: Search): Promise<Outcome> {
  const { entry, runtimeArgs } = search;
  const { build }: typeof import("esbuild") = createRequire(findPackage("tsx", entry) ?? entry)("esbuild");
  const tsconfig = tsconfigOfTsx();
  const { errors } = await build({
    entryPoints: [entry],
    absWorkingDir: process.cwd(),
    bundle: true,
    write: false,
    platform: "node",
    format: "esm",
    conditions: [...valuesOf(runtimeArgs, "--conditions"), ...valuesOf(runtimeArgs, "-C")],
    ...tsconfig !== undefined && { tsconfig },
    plugins: [visitor(search)],
    logLevel: "silent",
  }).catch((failure: BuildFailure) => failure);
  const file = errors.find(({ text }) => !text.startsWith("Could not resolve"))?.location?.file;
  return { isComplete: errors.length === 0, broken: file && resolve(file) };
}

/** Returns a plugin for esbuild and Bun. Unlike their metafile, a plugin also sees the files of a build that fails. */
function visitor({ visit }: Search): Plugin {
  return {
    name: "muon-imports",
    setup(build) {
      build.onResolve({ filter: MUON }, ({ path }) => ({ path, external: true }));
      build.onResolve({ filter: /^file:/ }, ({ path }) => ({ path: fileURLToPath(path) }));
      // The file may not exist yet, and only scripts are watched without being imported.
      build.onResolve(
        { filter: /^\..*\.json$/ },
        ({ path, importer }): undefined => void visit(resolve(dirname(importer), path)),
      );
      build.onLoad({ filter: /./, namespace: "file" }, ({ path }) => {
        const isRead = visit(path) && (SCRIPT.test(path) || path.endsWith(".json"));
        return isRead ? undefined : { contents: ANY_EXPORTS, loader: "js" };
      });
    },
  };
}

/** Returns the values of `--flag=value` and `--flag value`. */
function valuesOf(args: readonly string[], flag: string): string[] {
  return args.flatMap((word, at) => {
    if (word === flag) return args.slice(at + 1, at + 2);
    return word.startsWith(`${flag}=`) ? [word.slice(flag.length + 1)] : [];
  });
}
