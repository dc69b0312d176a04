/**
 * Lets the tests of a release load after private exports have moved or gone. Otherwise, one such import in a shared
 * helper would fail hundreds of tests of public behaviour.
 *
 * @module
 */

import { appendFile, writeFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { build } from "esbuild";

/** For each path in the release, the new names of its exports by their old names. */
export type Renames = Readonly<Record<string, Readonly<Record<string, string>>>>;

/** A private module that differs from that of the release. The text of a missing file is empty. */
export interface Change {
  /** From the project's root, with `/`. For a module that has moved, it is the path in the release. */
  readonly path: string;
  readonly before: string;
  readonly after: string;
}

/**
 * Adds to each changed module in `root` the exports that it has lost. A renamed export is looked up by its new name. If the
 * module itself has that name, or exactly one other module has gained it, the export comes from there. Otherwise it comes
 * from a copy of the release's module.
 *
 * @returns The exports that come from the release, as `path: name`.
 * @throws {Error} If an entry of `renames` does not describe the checkout.
 */
export async function restorePrivateNames(
  root: string,
  changes: readonly Change[],
  renames: Renames,
): Promise<string[]> {
  const modules = await Promise.all(changes.map(async (change) => {
    const [before, after] = await Promise.all([exportsOf(change.before), exportsOf(change.after)]);
    return { ...change, names: after, lost: before.difference(after), gained: after.difference(before) };
  }));
  const ofRelease: string[] = [];
  const unused = new Set(
    Object.entries(renames).flatMap(([path, names]) => Object.keys(names).map((name) => `${path}: ${name}`)),
  );
  for (const module of modules) {
    const { path, before, lost, names } = module;
    for (const name of lost) {
      const current = renames[path]?.[name] ?? name;
      // A module that has gained the name by a rename has another export than the one that is lost.
      const homes = names.has(current)
        ? [module]
        : modules.filter((other) =>
          other.gained.has(current) && !Object.values(renames[other.path] ?? {}).includes(current)
        );
      const hasMoved = homes.length === 1 && name !== "default";
      if (hasMoved) unused.delete(`${path}: ${name}`);
      const home = hasMoved ? homes[0]!.path : path.replace(/\.ts$/, ".released.ts");
      if (!hasMoved) {
        // The copy imports the present private modules, whose types it need not fit.
        await writeFile(join(root, home), `// @ts-nocheck\n${before}`);
        ofRelease.push(`${path}: ${name}`);
      }
      const specifier = `./${posix.relative(posix.dirname(path), home)}`;
      await appendFile(
        join(root, path),
        `\nexport { ${hasMoved ? current : name} as ${name} } from "${specifier}";\n`,
      );
    }
  }
  if (unused.size > 0) {
    const problems = [...unused].map((entry) => `${entry} is no private export that now has the new name.`);
    throw new Error(
      ["Correct the table in tests/releases/released_tests/renamed.ts:", ...problems].join("\n  "),
    );
  }
  return ofRelease;
}

/** Returns the names of the values that a module exports, apart from those of `export *`. */
export async function exportsOf(contents: string): Promise<Set<string>> {
  const { metafile } = await build({
    stdin: { contents, loader: "ts" },
    format: "esm",
    metafile: true,
    write: false,
  });
  return new Set(Object.values(metafile.outputs).flatMap(({ exports }) => exports));
}
