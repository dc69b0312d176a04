/**
 * Asks the compiler whether programs that use or implement the types of one checkout compile with another.
 *
 * @module
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { API, type Diagnostic, type Project } from "typescript/unstable/sync";
import { ROOT } from "../../../../tools/runtimes.ts";
import { emitDeclarations } from "./emit.ts";
import { readGraph } from "./graph.ts";
import { type Comparison, writeComparisons } from "./program.ts";
import { successionOf } from "./successors.ts";
import { CALLBACK, lostUses } from "./uses.ts";

/** A reason why a program no longer compiles. */
export interface Break {
  /** The export, such as `muon/os Query`, or a class that exports lead to, such as `class Catalog`. */
  readonly name: string;
  readonly reason: string;
}

/**
 * Returns the breaks between two checkouts. Runs on Node alone.
 *
 * @param folder Gets temporary files. It must have the project's `node_modules`.
 */
export function findBreaks(
  checkouts: { readonly released: string; readonly current: string },
  folder: string,
): Break[] {
  const [release, today] = (["released", "current"] as const).map((name) => ({
    folder: join(folder, name),
    entries: emitDeclarations(checkouts[name], join(folder, name)),
  }));
  writeFileSync(join(folder, "package.json"), '{ "type": "module" }');
  const files = [...release!.entries.values(), ...today!.entries.values()];
  const { gone, comparisons } = withProject({ folder, files }, (project) => {
    const released = readGraph(project, release!);
    const succession = successionOf(released, readGraph(project, today!));
    return { gone: succession.gone, comparisons: writeComparisons(succession, released) };
  });
  return [
    ...gone.map((name) => ({ name, reason: "It is no longer exported." })),
    ...compile(comparisons, folder),
  ];
}

function compile(comparisons: readonly Comparison[], folder: string): Break[] {
  const file = join(folder, "program.ts");
  const text = [...comparisons.map(({ code }) => code), `export type Callback = ${CALLBACK};`].join("\n");
  writeFileSync(file, text);
  return withProject({ folder, files: [file] }, ({ program, checker }) => {
    // With a mistake in a rewritten file, a type would be `any`, and fit everything.
    const [mistake] = program.getSyntacticDiagnostics();
    if (mistake !== undefined) throw new SyntaxError(`${mistake.fileName}: ${mistake.text}`);
    const errors = Map.groupBy(
      program.getSemanticDiagnostics(file),
      ({ pos }) => text.slice(0, pos).split("\n").length - 1,
    );
    const types = new Map(
      checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)!)!)
        .map((symbol) => [symbol.name, checker.getDeclaredTypeOfSymbol(symbol)]),
    );
    return comparisons.flatMap(({ name }, line) =>
      [
        ...new Set([
          ...(errors.get(line) ?? []).map((error) => reasonOf(error)),
          ...lostUses(checker, {
            released: types.get(`Released${line}`)!,
            current: types.get(`Current${line}`)!,
            callback: types.get("Callback")!,
          }),
        ]),
      ].map((reason) => ({ name, reason }))
    );
  });
}

function reasonOf({ text, messageChain = [] }: Diagnostic): string {
  return [
    text.replaceAll(/import\("[^"]*?\/(released|current)\/[^"]*"\)/g, "$1"),
    ...messageChain.map(reasonOf),
  ].join("\n");
}

function withProject<T>(
  { folder, files }: { readonly folder: string; readonly files: readonly string[] },
  use: (project: Project) => T,
): T {
  const config = join(folder, "tsconfig.json");
  writeFileSync(config, JSON.stringify({ extends: join(ROOT, "tsconfig.json"), include: [], files }));
  const api = new API({ cwd: folder });
  try {
    return use(api.updateSnapshot({ openProjects: [config] }).getProject(config)!);
  } finally {
    api.close();
  }
}
