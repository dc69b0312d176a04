/**
 * Writes the `exports` and types of `package.json` and the `paths` of `tsconfig.json` from the `exports` of `deno.json`.
 *
 * ```
 * deno task exports
 * ```
 *
 * @module
 */

import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type Manifest, typesWithoutExports, withoutComments } from "./check_exports.ts";
import { EDGE_EXPORTS, EDGE_FOLDER } from "../build/edge.ts";
import { ROOT } from "../runtimes.ts";

/** The member `paths`, up to the brace that closes it. The rest of the file has comments, so it is kept as text. */
const PATHS = /^ {4}"paths": \{[^}]*\}/m;

/** Rewrites both files in a project's root. */
export async function writeExports(root: string): Promise<void> {
  const read = (file: string) => readFile(join(root, file), "utf8");
  const { name, exports } = JSON.parse(withoutComments(await read("deno.json"))) as Manifest;
  const sources = Object.entries(exports as Readonly<Record<string, string>>);

  const npm = JSON.parse(await read("package.json"));
  npm.exports = Object.fromEntries(sources.map(([subpath, source]) => {
    const built = source.replace(/^\.\/(.*)\.ts$/, "./dist/$1");
    const [usual, edge] = [`${built}.js`, `${built.replace("/dist/", `/dist/${EDGE_FOLDER}/`)}.js`];
    // Test runners set `browser` in a process, too.
    const conditions = EDGE_EXPORTS.test(subpath) ? { workerd: edge, node: usual, browser: edge } : {};
    return [subpath, { types: `${built}.d.ts`, ...conditions, default: usual }];
  }));
  npm.exports["./package.json"] = "./package.json";
  Object.assign(npm, typesWithoutExports(npm));
  await writeFile(join(root, "package.json"), `${JSON.stringify(npm, undefined, 2)}\n`);

  const paths = sources.map(([subpath, source]) => `      "${name}${subpath.slice(1)}": ["${source}"]`);
  const tsconfig = (await read("tsconfig.json")).replace(
    PATHS,
    `    "paths": {\n${paths.join(",\n")}\n    }`,
  );
  await writeFile(join(root, "tsconfig.json"), tsconfig);
}

if (import.meta.main) await writeExports(ROOT);
