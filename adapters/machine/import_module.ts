/**
 * Imports modules that the user names, by path or package. They are resolved from the user's program, not from muon.
 *
 * @module
 */

import { dirname, join, resolve } from "node:path";
import process from "node:process";
import { entryFolder } from "./paths.ts";

// Not a static import: in a bundled program, that would load the module at startup, needed or not.
const { pathToFileURL } = process.getBuiltinModule("node:url");

type Module = Readonly<Record<string, unknown>>;

/**
 * Imports a module. Searches in the working directory, then next to the program's main module.
 *
 * @param specifier A path that begins with `./`, `../` or `/`, or a package name.
 * @param how `conditions`: conditions of the package's `exports`, besides `import` and `default`. `importMapped`:
 * imports a package that is not in `node_modules`.
 * @returns The module, or `undefined` if there is none.
 *
 * @example
 * ```ts
 * const { default: plugin } = await importModule("@acme/registry", { conditions: ["node"] });
 * ```
 */
export async function importModule(
  specifier: string,
  { conditions, importMapped }: {
    readonly conditions: readonly string[];
    readonly importMapped?: ((name: string) => Promise<Module | undefined>) | undefined;
  },
): Promise<Module | undefined> {
  const isPath = /^(?:\.{1,2}[\\/]|\/|[A-Za-z]:[\\/])/.test(specifier);
  for (const folder of searchFolders()) {
    const file = isPath
      ? pathIfFile(resolve(folder, specifier))
      : fileOfPackage(specifier, { folder, conditions: new Set([...conditions, "import", "default"]) });
    // The comments in this `import()` make bundlers leave it alone. webpack and Turbopack would otherwise replace it by
    // an import that finds only bundled files.
    if (file !== undefined) {
      return await import(/* webpackIgnore: true */ /* @vite-ignore */ pathToFileURL(file).href) as Module;
    }
  }
  return isPath ? undefined : await importMapped?.(specifier);
}

function searchFolders(): Set<string> {
  return new Set([process.cwd(), entryFolder()].filter((folder) => folder !== undefined));
}

function pathIfFile(path: string): string | undefined {
  const { statSync } = process.getBuiltinModule("node:fs");
  return statSync(path, { throwIfNoEntry: false })?.isFile() === true ? path : undefined;
}

/**
 * Returns the file that a package specifier refers to, following
 * {@link https://nodejs.org/api/esm.html#resolution-algorithm-specification | Node's resolution of packages}.
 */
function fileOfPackage(
  specifier: string,
  { folder, conditions }: { readonly folder: string; readonly conditions: ReadonlySet<string> },
): string | undefined {
  const { readFileSync } = process.getBuiltinModule("node:fs");
  const [, name = "", subpath = ""] = /^((?:@[^/]+\/)?[^/]+)(.*)$/.exec(specifier) ?? [];
  for (let ancestor = folder;; ancestor = dirname(ancestor)) {
    const packageFolder = join(ancestor, "node_modules", name);
    if (pathIfFile(join(packageFolder, "package.json")) !== undefined) {
      const { exports, main = "index.js" } = JSON.parse(
        readFileSync(join(packageFolder, "package.json"), "utf8"),
      ) as {
        readonly exports?: unknown;
        readonly main?: string;
      };
      const target = exports === undefined
        ? subpath.slice(1) || main
        : exportTargetOf(exports, `.${subpath}`, conditions);
      const file = target === undefined ? undefined : pathIfFile(join(packageFolder, target));
      if (file === undefined) {
        throw new Error(`${packageFolder} has no module "${specifier}" that can be imported`);
      }
      return file;
    }
    if (dirname(ancestor) === ancestor) return undefined;
  }
}

function exportTargetOf(
  exports: unknown,
  entry: string,
  conditions: ReadonlySet<string>,
): string | undefined {
  const isSubpathMap = typeof exports === "object" && exports !== null && !Array.isArray(exports) &&
    Object.keys(exports).some((key) => key.startsWith("."));
  if (isSubpathMap) {
    return resolveConditionalExport((exports as Readonly<Record<string, unknown>>)[entry], conditions);
  }
  return entry === "." ? resolveConditionalExport(exports, conditions) : undefined;
}

function resolveConditionalExport(target: unknown, conditions: ReadonlySet<string>): string | undefined {
  if (typeof target === "string") return target;
  if (Array.isArray(target)) {
    return target.map((alternative) => resolveConditionalExport(alternative, conditions)).find((
      resolvedTarget,
    ) => resolvedTarget !== undefined);
  }
  for (const [condition, inner] of Object.entries(target ?? {})) {
    const resolvedTarget = conditions.has(condition)
      ? resolveConditionalExport(inner, conditions)
      : undefined;
    if (resolvedTarget !== undefined) return resolvedTarget;
  }
  return undefined;
}
