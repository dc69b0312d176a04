/**
 * Compares the public names with `names.txt`, or with the given list. It fails if a listed name is gone, or a new one is
 * not listed. `--add` adds the new ones, and never removes any. `types/main.ts` compares the types.
 *
 * ```
 * npx tsx tests/releases/api/main.ts [--add] [list]
 * ```
 *
 * @module
 */

import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { entriesOf } from "../../../tools/releases.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { Declarations, type Names } from "./declarations.ts";
import { add, declaredNames, difference, type List, parseList } from "./list.ts";
import { runningNames } from "./running.ts";

const { values: flags, positionals: [file = join(ROOT, "tests/releases/api/names.txt")] } = parseArgs({
  options: { add: { type: "boolean" } },
  allowPositionals: true,
});
const lines = (await readFile(file, "utf8")).split(/\r?\n/).filter((line) => line !== "");
const listed = parseList(lines);
const found = new Map([...await readPackage(), ...await runningNames()]);
const added = difference(found, listed);

report(
  "Programs may use these names, which are gone. Restore them as @deprecated aliases",
  difference(listed, found),
);
if (flags.add) await writeFile(file, `${[...lines, ...added].sort().join("\n")}\n`);
else report('These names are new. List them with "npx tsx tests/releases/api/main.ts --add"', added);

function report(problem: string, lines: readonly string[]): void {
  if (lines.length === 0) return;
  console.log(`${problem}:\n${lines.join("\n")}`);
  process.exitCode = 1;
}

async function readPackage(): Promise<List> {
  const manifest: { bin: Record<string, string> } = JSON.parse(
    await readFile(join(ROOT, "package.json"), "utf8"),
  );
  using declarations = new Declarations(ROOT);
  const types = new Map<string, Names>();
  const values = new Map<string, Names>();
  for (const [entry, source] of entriesOf(ROOT)) {
    const declared = declarations.exportsOf(source);
    // To the compiler, a class is a value even after `export type`.
    const module: object = await import(pathToFileURL(join(ROOT, source)).href);
    types.set(`types ${entry}`, declared.types);
    values.set(
      `values ${entry}`,
      new Map([...declared.values].filter(([name]) => name.split("(")[0]! in module)),
    );
  }
  const exports = new Map([...types, ...values]);
  const names = declaredNames(declarations, { exports, listed });
  add(names, "programs", Object.keys(manifest.bin));
  return names;
}
