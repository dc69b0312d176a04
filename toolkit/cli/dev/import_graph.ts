/**
 * Finds the files that an entry file imports, without running the file. It uses `deno info`, Bun's bundler, or on Node
 * esbuild, which is installed with tsx.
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
import { isInNodeModules, isInside, realPath } from "./paths.ts";
import { findPackage, OWN_RUNTIME, type Runtime, RUNTIME_VARIABLES, tsconfigOfTsx } from "./program.ts";

/** The files that an entry file imports, directly or indirectly. */
export interface ImportGraph {
  /**
   * The real paths of the files, including the entry file. Installed packages, muon itself and type-only imports are
   * left out.
   */
  readonly files: ReadonlySet<string>;
  /** False if files may be missing: an import cannot be resolved, a file cannot be parsed, or Node has no esbuild. */
  readonly isComplete: boolean;
  /** A file of the graph that has a syntax error, if there is one. */
  readonly brokenFile?: string | undefined;
}

/** The input of one search for an entry file's imports. */
interface ImportSearch {
  readonly entryPath: string;
  readonly runtime: Runtime;
  readonly runtimeArgs: readonly string[];
  /** Records an imported file, and returns whether the search should follow that file's own imports. */
  visitImport(file: string): boolean;
}

type ImportSearchOutcome = Omit<ImportGraph, "files">;

/** Matches the names of JavaScript and TypeScript files, which can import other files. */
export const SCRIPT_FILE_PATTERN: RegExp = /\.[cm]?[jt]sx?$/;
const MUON_SPECIFIER_PATTERN = /^@muon\/muon(?:\/|$)/;
/** Source code that replaces a module that is not read. A bundler allows importing any name from this stub. */
const STUB_MODULE_SOURCE = 'export * from "node:fs"; export default 0;';

/**
 * Returns the import graph of an entry file. It never rejects: if the graph cannot be read, it is marked as incomplete.
 *
 * @param runtimeArgs The arguments with which the runtime runs the file, such as `--conditions` or Deno's `--config`.
 */
export async function importGraph(
  file: string,
  runtimeArgs: readonly string[] = [],
  runtime: Runtime = OWN_RUNTIME,
): Promise<ImportGraph> {
  const entryPath = realPath(resolve(file));
  const files = new Set([entryPath]);
  // Find the root of muon's own sources, to leave them out of the graph: a project may import a clone of muon by its
  // path.
  const muonCloneRoot = import.meta.url.endsWith(".ts")
    ? resolve(fileURLToPath(import.meta.url), "..", "..", "..", "..")
    : undefined;
  const isInMuonClone = (path: string): boolean =>
    muonCloneRoot !== undefined && isInside(path, muonCloneRoot) && !isInside(entryPath, muonCloneRoot);
  const visitImport = (importedPath: string): boolean => {
    const path = realPath(importedPath);
    if (isInNodeModules(path) || isInMuonClone(path)) return false;
    files.add(path);
    return true;
  };
  const findImports = {
    deno: muonCloneRoot === undefined ? searchWithDeno : searchWithDenoOfflineFirst,
    bun: runtime === OWN_RUNTIME ? searchWithBun : searchWithBunProcess,
    node: searchWithEsbuild,
  }[runtime.name];
  return {
    files,
    ...await findImports({ entryPath, runtime, runtimeArgs, visitImport }).catch(() => ({
      isComplete: false,
    })),
  };
}

/** A module in the output of `deno info --json`. */
interface DenoModule {
  readonly specifier: string;
  readonly error?: string;
  /** The module's imports. A type-only import has no `code`. */
  readonly dependencies?: readonly {
    readonly specifier: string;
    readonly code?: { readonly specifier?: string };
  }[];
}

/**
 * Runs `deno info` with `--no-npm` first, and only if needed with npm, because `deno info` downloads all optional
 * packages of a linked clone of muon.
 */
async function searchWithDenoOfflineFirst(search: ImportSearch): Promise<ImportSearchOutcome> {
  const outcome = await searchWithDeno(search, ["--no-npm"]).catch(() => undefined);
  return outcome?.isComplete || outcome?.brokenFile ? outcome : await searchWithDeno(search);
}

async function searchWithDeno(
  { entryPath, runtime, runtimeArgs, visitImport }: ImportSearch,
  extraFlags: readonly string[] = [],
): Promise<ImportSearchOutcome> {
  const configFlags = ["--config", "-c", "--import-map"].flatMap((flag) =>
    flagValuesOf(runtimeArgs, flag).flatMap((value) => [flag, value])
  );
  const { stdout } = await promisify(execFile)(runtime.path, [
    "info",
    "--json",
    "--no-lock",
    ...configFlags,
    ...extraFlags,
    entryPath,
  ], {
    maxBuffer: 2 ** 28,
  });
  const denoInfo: { roots: string[]; modules: DenoModule[]; redirects: Record<string, string> } = JSON.parse(
    stdout,
  );
  const modulesBySpecifier = new Map(denoInfo.modules.map((module) => [module.specifier, module]));
  const reachedSpecifiers = new Set(denoInfo.roots);
  // Treat the graph as incomplete if `--conditions` is set, because `deno info` cannot resolve imports with custom
  // conditions.
  let isComplete = flagValuesOf(runtimeArgs, "--conditions").length === 0;
  let brokenFile: string | undefined;
  for (const url of reachedSpecifiers) {
    if (!url.startsWith("file:") || !visitImport(fileURLToPath(url))) continue;
    const { error: errorMessage, dependencies = [] } = modulesBySpecifier.get(url) ?? {};
    if (errorMessage !== undefined) isComplete = false;
    if (/SyntaxError|could not be parsed/.test(errorMessage ?? "")) brokenFile ??= fileURLToPath(url);
    for (const { specifier, code: runtimeImport } of dependencies) {
      if (runtimeImport === undefined || MUON_SPECIFIER_PATTERN.test(specifier)) continue;
      if (runtimeImport.specifier === undefined) isComplete = false;
      else reachedSpecifiers.add(denoInfo.redirects[runtimeImport.specifier] ?? runtimeImport.specifier);
    }
  }
  return { isComplete, brokenFile };
}

/** The bundler API of the global `Bun`. */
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

async function searchWithBun(search: ImportSearch): Promise<ImportSearchOutcome> {
  const { success: hasBuilt, logs } = await (globalThis as unknown as { readonly Bun: BunBundler }).Bun.build(
    {
      entrypoints: [search.entryPath],
      target: "bun",
      conditions: flagValuesOf(search.runtimeArgs, "--conditions"),
      plugins: [importVisitorPlugin(search)],
      throw: false,
    },
  );
  const buildErrorLog = logs.find(({ name, level }) => name === "BuildMessage" && level === "error");
  if (!hasBuilt && buildErrorLog === undefined) return await searchWithBunProcess(search);
  return { isComplete: hasBuilt, brokenFile: buildErrorLog?.position?.file };
}

/**
 * Finds the imports with a new Bun process. A running Bun process remembers that a package was missing, even after the
 * package has been built or installed.
 */
async function searchWithBunProcess(
  { entryPath, runtime, runtimeArgs, visitImport }: ImportSearch,
): Promise<ImportSearchOutcome> {
  const temporaryFolder = await mkdtemp(join(tmpdir(), "muon-imports-"));
  const metafilePath = join(temporaryFolder, "imports.json");
  const conditionFlags = flagValuesOf(runtimeArgs, "--conditions").map((name) => `--conditions=${name}`);
  const flags = [
    "--target=bun",
    "--external=@muon/muon",
    `--outdir=${temporaryFolder}`,
    `--metafile=${metafilePath}`,
  ];
  try {
    await promisify(execFile)(runtime.path, ["build", entryPath, ...flags, ...conditionFlags], {
      env: { ...process.env, ...RUNTIME_VARIABLES },
    });
    for (const file of Object.keys(JSON.parse(await readFile(metafilePath, "utf8")).inputs)) {
      visitImport(resolve(file));
    }
    return { isComplete: true };
  } finally {
    await rm(temporaryFolder, { recursive: true, force: true });
  }
}

async function searchWithEsbuild(search: ImportSearch): Promise<ImportSearchOutcome> {
  const { entryPath, runtimeArgs } = search;
  const { build }: typeof import("esbuild") = createRequire(findPackage("tsx", entryPath) ?? entryPath)(
    "esbuild",
  );
  const tsconfigPath = tsconfigOfTsx();
  const { errors } = await build({
    entryPoints: [entryPath],
    absWorkingDir: process.cwd(),
    bundle: true,
    write: false,
    platform: "node",
    format: "esm",
    conditions: [...flagValuesOf(runtimeArgs, "--conditions"), ...flagValuesOf(runtimeArgs, "-C")],
    ...tsconfigPath !== undefined && { tsconfig: tsconfigPath },
    plugins: [importVisitorPlugin(search)],
    logLevel: "silent",
  }).catch((failure: BuildFailure) => failure);
  const brokenFile = errors.find(({ text: errorMessage }) => !errorMessage.startsWith("Could not resolve"))
    ?.location?.file;
  return { isComplete: errors.length === 0, brokenFile: brokenFile && resolve(brokenFile) };
}

/**
 * Returns a plugin for esbuild and Bun that records each imported file. Unlike their metafile, a plugin also sees the
 * files of a build that fails.
 */
function importVisitorPlugin({ visitImport }: ImportSearch): Plugin {
  return {
    name: "muon-imports",
    setup(build) {
      build.onResolve({ filter: MUON_SPECIFIER_PATTERN }, ({ path }) => ({ path, external: true }));
      build.onResolve({ filter: /^file:/ }, ({ path }) => ({ path: fileURLToPath(path) }));
      // Record a JSON import before it is resolved, so that the file is watched even if it does not exist yet. Only
      // scripts are watched without being in a graph.
      build.onResolve(
        { filter: /^\..*\.json$/ },
        ({ path, importer }): undefined => void visitImport(resolve(dirname(importer), path)),
      );
      build.onLoad({ filter: /./, namespace: "file" }, ({ path }) => {
        const shouldReadFile = visitImport(path) &&
          (SCRIPT_FILE_PATTERN.test(path) || path.endsWith(".json"));
        return shouldReadFile ? undefined : { contents: STUB_MODULE_SOURCE, loader: "js" };
      });
    },
  };
}

/** Returns the values of `--flag=value` and `--flag value`. */
function flagValuesOf(args: readonly string[], flag: string): string[] {
  return args.flatMap((argument, index) => {
    if (argument === flag) return args.slice(index + 1, index + 2);
    return argument.startsWith(`${flag}=`) ? [argument.slice(flag.length + 1)] : [];
  });
}
