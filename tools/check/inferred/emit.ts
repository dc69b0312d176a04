/**
 * Writes the declarations that users of a package's source get.
 *
 * @module
 */

import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { type Entries, entriesOf } from "../../releases.ts";
import { ROOT } from "../../runtimes.ts";

/** Writes the declarations of a checkout into a new folder, without comments. Returns the file of each export path. */
export function emitDeclarations(checkout: string, folder: string): Entries {
  const entries = [...entriesOf(checkout)];
  const config = join(folder, "tsconfig.json");
  mkdirSync(folder);
  writeFileSync(
    config,
    JSON.stringify({
      extends: join(checkout, "tsconfig.build.json"),
      compilerOptions: { outDir: ".", emitDeclarationOnly: true, removeComments: true },
      include: [],
      files: entries.map(([, source]) => join(checkout, source)),
    }),
  );
  execFileSync(process.execPath, [join(ROOT, "node_modules/typescript/bin/tsc"), "-p", config], {
    stdio: "inherit",
  });
  return new Map(entries.map(([path, source]) => [path, join(folder, source.replace(/\.ts$/, ".d.ts"))]));
}
