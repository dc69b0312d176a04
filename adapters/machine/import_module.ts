/**
 * Imports modules that the user names, by path or package. They are resolved from the user's program, not from muon.
 *
 * @module
 */

import { dirname, join, resolve } from "node:path";
import process from "node:process";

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
  for (const folder of startingPoints()) {
    const file = isPath
      ? fileAt(resolve(folder, specifier))
      : fileOfPackage(specifier, { folder, conditions: new Set([...conditions, "import", "default"]) });
    // webpack and Turbopack would replace this import by one that finds only bundled files.
    if (file !== undefined) {
      return await import(/* webpackIgnore: true */ /* @vite-ignore */ pathToFileURL(file).href) as Module;
    }
  }
  return isPath ? undefined : await importMapped?.(specifier);
}

function startingPoints(): Set<string> {
  const [, main] = process.argv;
  const { realpathSync } = process.getBuiltinModule("node:fs");
  const beside = main === undefined ? undefined : unlessThrown(() => dirname(realpathSync(main)));
  return new Set([process.cwd(), ...(beside === undefined ? [] : [beside])]);
}

function fileAt(path: string): string | undefined {
  const { statSync } = process.getBuiltinModule("node:fs");
  return statSync(path, { throwIfNoEntry: false })?.isFile() === true ? path : undefined;
}

/** Source: {@link https://nodejs.org/api/esm.html#resolution-algorithm-specification | Node's resolution of packages}. */
function fileOfPackage(
  specifier: string,
  { folder, conditions }: { readonly folder: string; readonly conditions: ReadonlySet<string> },
): string | undefined {
  const { readFileSync } = process.getBuiltinModule("node:fs");
  const [, name = "", inside = ""] = /^((?:@[^/]+\/)?[^/]+)(.*)$/.exec(specifier) ?? [];
  for (let at = folder;; at = dirname(at)) {
    const home = join(at, "node_modules", name);
    if (fileAt(join(home, "package.json")) !== undefined) {
      const { exports, main = "index.js" } = JSON.parse(readFileSync(join(home, "package.json"), "utf8")) as {
        readonly exports?: unknown;
        readonly main?: string;
      };
      const target = exports === undefined
        ? inside.slice(1) || main
        : targetOf(exports, `.${inside}`, conditions);
      const file = target === undefined ? undefined : fileAt(join(home, target));
      if (file === undefined) throw new Error(`${home} has no module "${specifier}" that can be imported`);
      return file;
    }
    if (dirname(at) === at) return undefined;
  }
}

function targetOf(exports: unknown, entry: string, conditions: ReadonlySet<string>): string | undefined {
  const isMap = typeof exports === "object" && exports !== null && !Array.isArray(exports) &&
    Object.keys(exports).some((key) => key.startsWith("."));
  if (isMap) return conditional((exports as Readonly<Record<string, unknown>>)[entry], conditions);
  return entry === "." ? conditional(exports, conditions) : undefined;
}

function conditional(target: unknown, conditions: ReadonlySet<string>): string | undefined {
  if (typeof target === "string") return target;
  if (Array.isArray(target)) {
    return target.map((one) => conditional(one, conditions)).find((found) => found !== undefined);
  }
  for (const [condition, inner] of Object.entries(target ?? {})) {
    const found = conditions.has(condition) ? conditional(inner, conditions) : undefined;
    if (found !== undefined) return found;
  }
  return undefined;
}

function unlessThrown<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined; // It does not exist, or there is no permission to read it.
  }
}
