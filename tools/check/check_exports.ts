/**
 * Checks that the package is described consistently: in `package.json` for npm, in `deno.json` for Deno and JSR, and in
 * the commands that pin a version of Deno.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { isDeepStrictEqual } from "node:util";
import { importCycles } from "./import_cycles.ts";
import { ROOT } from "../runtimes.ts";

/** What is read of `package.json` and `deno.json`. */
export interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly license: string;
  readonly exports: Readonly<Record<string, string | { readonly types: string; readonly default: string }>>;
  readonly types?: string | undefined;
  readonly typesVersions?: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>>;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly devDependencies?: Readonly<Record<string, string>>;
  readonly devPrograms?: Readonly<Record<string, string>>;
  readonly peerDependencies?: Readonly<Record<string, string>>;
  readonly imports?: Readonly<Record<string, string>>;
  readonly scopes?: Readonly<Record<string, Readonly<Record<string, string>>>>;
}

/** Folders that are not checked for circular imports. In the examples, services that call each other import each other's types. */
const MAY_HAVE_CYCLES = /^(\..*|node_modules|dist|examples)$/;

/** Files that pin a version of Deno in a command. */
const PINNING = [
  "package.json",
  "deno.json",
  "README.md",
  "CONTRIBUTING.md",
  ".ci/run",
  ".ci/setup",
  ".github/workflows/tests.yml",
];

/**
 * Finds contradictions.
 *
 * @param root The project's root.
 * @returns A message for each. Empty if there are none.
 */
export async function disagreements(root: string): Promise<string[]> {
  const npm = JSON.parse(await read(root, "package.json")) as Manifest;
  const jsr = JSON.parse(withoutComments(await read(root, "deno.json"))) as Manifest;
  return [
    ...sameIdentity(npm, jsr),
    ...sameExports(root, npm, jsr),
    ...sameTypes(npm),
    ...await samePaths(root, jsr),
    ...exactVersions(npm),
    ...sameImports(npm, jsr),
    ...await samePin(root, npm),
    ...await lockWithoutHosts(root),
  ];
}

function sameIdentity(npm: Manifest, jsr: Manifest): string[] {
  return (["name", "version", "license"] as const)
    .filter((field) => npm[field] !== jsr[field])
    .map((field) => `${field}: package.json says "${npm[field]}", deno.json "${jsr[field]}"`);
}

function sameExports(root: string, npm: Manifest, jsr: Manifest): string[] {
  const found: string[] = [];
  for (const [name, source] of Object.entries(jsr.exports)) {
    if (typeof source !== "string" || !existsSync(join(root, source))) {
      found.push(`deno.json exports "${name}" from ${source}, which does not exist`);
      continue;
    }
    const target = npm.exports[name];
    const built = source.replace(/^\.\//, "./dist/").replace(/\.ts$/, "");
    if (target === undefined) {
      found.push(`deno.json exports "${name}", package.json does not: run deno task exports`);
    } else if (
      typeof target === "string" || target.default !== `${built}.js` || target.types !== `${built}.d.ts`
    ) {
      found.push(`package.json exports "${name}" from ${JSON.stringify(target)}, deno.json from ${source}`);
    }
  }
  for (const name of Object.keys(npm.exports)) {
    if (name !== "./package.json" && !(name in jsr.exports)) {
      found.push(`package.json exports "${name}", deno.json does not`);
    }
  }
  return found;
}

/** Returns the fields in which TypeScript 5 looks for types with `"module": "commonjs"`, where it ignores `exports`. */
export function typesWithoutExports({ exports }: Manifest): Pick<Manifest, "types" | "typesVersions"> {
  let types: string | undefined;
  const subpaths: Record<string, string[]> = {};
  for (const [name, target] of Object.entries(exports)) {
    if (typeof target === "string") continue;
    if (name === ".") types = target.types;
    else subpaths[name.slice("./".length)] = [target.types];
  }
  return { types, typesVersions: { "*": subpaths } };
}

function sameTypes(npm: Manifest): string[] {
  const wanted = typesWithoutExports(npm);
  return (["types", "typesVersions"] as const)
    .filter((field) => !isDeepStrictEqual(npm[field], wanted[field]))
    .map((field) => `"${field}" of package.json does not match its exports: run deno task exports`);
}

/** Checks tsconfig.json. It maps the package's names to the sources, for editors, tsc, Bun and tsx. */
async function samePaths(root: string, jsr: Manifest): Promise<string[]> {
  if (!existsSync(join(root, "tsconfig.json"))) return [];
  const text = withoutComments(await read(root, "tsconfig.json")).replaceAll(/,(?=\s*[}\]])/g, "");
  const { paths = {} } = (JSON.parse(text) as {
    compilerOptions: { paths?: Readonly<Record<string, readonly string[]>> };
  }).compilerOptions;
  const patterns = Object.entries(paths).map(([name, [target = ""]]) => ({ name: name.split("*"), target }));
  return Object.entries(jsr.exports).flatMap(([name, source]) => {
    const wanted = jsr.name + name.slice(1);
    const isMapped = patterns.some(({ name: [start = "", end], target }) =>
      end === undefined
        ? start === wanted && target === source
        : wanted.startsWith(start) && target.replace("*", wanted.slice(start.length)) === source
    );
    return isMapped ? [] : [`tsconfig.json maps "${wanted}" not to ${String(source)}`];
  });
}

function exactVersions({ dependencies, devDependencies, devPrograms }: Manifest): string[] {
  return Object.entries({ ...dependencies, ...devDependencies, ...devPrograms })
    .filter(([, version]) => !/^(npm:\S+@)?\d+\.\d+\.\d+(-[\w.]+)?$/.test(version))
    .map(([name, version]) => `package.json wants ${name} "${version}": pin one version`);
}

function sameImports(npm: Manifest, deno: Manifest): string[] {
  const imports = { ...deno.imports, ...deno.scopes?.["./"] };
  const versions = { ...npm.dependencies, ...npm.devDependencies };
  return Object.keys({ ...npm.dependencies, ...npm.peerDependencies, ...imports })
    // muon never imports zod: the range is for the schemas that a program passes in.
    .filter((name) => name !== "zod")
    .filter((name) => imports[name] !== `npm:${name}@${versions[name]}`)
    .map((name) => `deno.json must import "${name}" as "npm:${name}@${versions[name]}"`);
}

async function samePin(root: string, npm: Manifest): Promise<string[]> {
  const pin = npm.devPrograms?.deno;
  const found: string[] = [];
  for (const file of PINNING.filter((one) => existsSync(join(root, one)))) {
    for (const [, version] of (await read(root, file)).matchAll(/\bdeno@(\d+\.\d+\.\d+)/g)) {
      if (version !== pin) found.push(`${file} names deno@${version}, package.json pins ${pin}`);
    }
  }
  return [...new Set(found)];
}

async function lockWithoutHosts(root: string): Promise<string[]> {
  if (!/"resolved":|https?:\/\/[^"]*\.tgz/.test(await read(root, "package-lock.json"))) return [];
  return [
    "package-lock.json names the registry it was made with: make it with the .npmrc of the project " +
    "(omit-lockfile-registry-resolved=true)",
  ];
}

function read(root: string, file: string): Promise<string> {
  return readFile(join(root, file), "utf8");
}

/** Removes comments that fill a whole line. */
export function withoutComments(text: string): string {
  return text.replaceAll(/^\s*\/\/.*$/gm, "");
}

if (import.meta.main) {
  const sources = (await readdir(ROOT, { withFileTypes: true }))
    .filter((entry) => entry.isDirectory() ? !MAY_HAVE_CYCLES.test(entry.name) : entry.name.endsWith(".ts"))
    .map(({ name }) => name);
  const cycles = await importCycles(ROOT, sources);
  const found = [
    ...await disagreements(ROOT),
    ...cycles.map((files) => `circular import: ${files.join(" → ")}`),
  ];
  for (const one of found) console.log(one);
  process.exit(found.length === 0 ? 0 : 1);
}
