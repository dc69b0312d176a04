/**
 * Lets the tests of a release load after private exports have moved or gone. Otherwise, one such import in a shared
 * helper would fail hundreds of tests of public behaviour.
 *
 * @module
 */

import { appendFile, writeFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { build } from "esbuild";

/** A private module that differs from that of the release. The text of a missing file is empty. */
export interface Change {
  /** From the project's root, with `/`. For a module that has moved, it is the path in the release. */
  readonly path: string;
  readonly before: string;
  readonly after: string;
}

/**
 * Adds to each changed module in `root` the exports that it has lost. If exactly one other module has gained such a
 * name, the export comes from there. Otherwise it comes from a copy of the release's module.
 *
 * @returns The exports that come from the release, as `path: name`.
 */
export async function restorePrivateNames(root: string, changes: readonly Change[]): Promise<string[]> {
  const modules = await Promise.all(changes.map(async (change) => {
    const [before, after] = await Promise.all([exportsOf(change.before), exportsOf(change.after)]);
    return { ...change, lost: before.difference(after), gained: after.difference(before) };
  }));
  const ofRelease: string[] = [];
  for (const { path, before, lost } of modules) {
    for (const name of lost) {
      const homes = modules.filter(({ gained }) => gained.has(name));
      const hasMoved = homes.length === 1 && name !== "default";
      const home = hasMoved ? homes[0]!.path : path.replace(/\.ts$/, ".released.ts");
      if (!hasMoved) {
        // The copy imports the present private modules, whose types it need not fit.
        await writeFile(join(root, home), `// @ts-nocheck\n${before}`);
        ofRelease.push(`${path}: ${name}`);
      }
      const specifier = `./${posix.relative(posix.dirname(path), home)}`;
      await appendFile(join(root, path), `\nexport { ${name} } from "${specifier}";\n`);
    }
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
