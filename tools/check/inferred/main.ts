/**
 * Fails if a public signature yields a type that a user's declaration file cannot name. It prints the lines that are missing.
 *
 * ```
 * npx tsx tools/check/inferred/main.ts
 * ```
 *
 * @module
 */

import { mkdtempSync, readFileSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, posix, relative } from "node:path";
import process from "node:process";
import { API } from "typescript/sync";
import { entriesOf } from "../../releases.ts";
import { ROOT } from "../../runtimes.ts";
import { emitDeclarations } from "./emit.ts";
import { type Declaration, readGraph } from "./graph.ts";
import { COMPANIONS, findUnnamed } from "./find.ts";

const sources = entriesOf(ROOT);
const top = realpathSync(mkdtempSync(join(tmpdir(), "muon-inferred-")));
const folder = join(top, "declarations");
const api = new API({ cwd: top });
try {
  for (const [entry, companion] of COMPANIONS) {
    const line = `export type {} from "${specifier(entry, sources.get(companion)!)}";`;
    if (!readFileSync(join(ROOT, sources.get(entry)!), "utf8").includes(line)) report(entry, [line]);
  }
  for (const [entry, types] of unnamedTypes()) report(entry, exportLines(entry, types));
} finally {
  api.close();
  rmSync(top, { recursive: true });
}

function unnamedTypes(): Map<string, Set<Declaration>> {
  symlinkSync(join(ROOT, "node_modules"), join(top, "node_modules"), "junction");
  writeFileSync(join(top, "package.json"), '{ "type": "module" }');
  const entries = emitDeclarations(ROOT, folder);
  const config = join(top, "tsconfig.json");
  const files = [...entries.values()];
  writeFileSync(config, JSON.stringify({ extends: join(ROOT, "tsconfig.json"), include: [], files }));
  const project = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config)!;
  return findUnnamed(readGraph(project, { folder, entries }), entries);
}

function exportLines(entry: string, types: Iterable<Declaration>): string[] {
  const sourceOf = ({ file }: Declaration): string =>
    relative(folder, file).replaceAll("\\", "/").replace(/\.d\.ts$/, ".ts");
  return [...Map.groupBy(types, sourceOf)].sort(([a], [b]) => a < b ? -1 : 1).map(([source, some]) =>
    `export type { ${some.map(({ name }) => name).sort().join(", ")} } from "${specifier(entry, source)}";`
  );
}

function specifier(entry: string, source: string): string {
  return posix.relative(posix.dirname(sources.get(entry)!), source).replace(/^(?!\.)/, "./");
}

function report(entry: string, lines: readonly string[]): void {
  console.log(
    `Add to ${sources.get(entry)}, so that users' declaration files can name all types:\n${
      lines.join("\n")
    }\n`,
  );
  process.exitCode = 1;
}
