/**
 * Makes the copy of the tree in which Stryker changes the sources.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { appendFile, copyFile, cp, symlink } from "node:fs/promises";
import { basename, dirname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";
import type { Settings } from "./settings.ts";

/** Large folders that tests only read. The copy has links to them. */
const LINKED = ["node_modules", ".git"];

/** Copies the tree, with changes that are not committed. In the copy, the sources note which mutants a test reaches. */
export async function copyTree({ original, copy }: Settings, sources: readonly string[]): Promise<void> {
  // Tests that run meanwhile create and delete the folders `.scratch-*`.
  const filter = (path: string): boolean => !LINKED.includes(basename(path)) && !path.includes(".scratch-");
  await cp(original, copy, { recursive: true, filter });
  for (const name of LINKED) {
    if (existsSync(join(original, name))) await symlink(join(original, name), join(copy, name), "dir");
  }

  const coverage = join(copy, "mutant_coverage.ts");
  await copyFile(fileURLToPath(new URL("coverage.ts", import.meta.url)), coverage);
  for (const source of sources) {
    const file = join(copy, source);
    // At the end of the file, so that the lines keep their numbers. An import runs first wherever it stands.
    await appendFile(file, `\nimport "./${relative(dirname(file), coverage).split(sep).join("/")}";\n`);
  }
}
