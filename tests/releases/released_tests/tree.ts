/**
 * Puts the current source into a copy of a release, so that the release's tests import it without being edited.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join, posix } from "node:path";
import { pathsIn } from "../../../tools/files.ts";
import { type Moves, placesOf, wrongMoves } from "./places.ts";
import { type Change, exportsOf, type Renames, restorePrivateNames } from "./private_names.ts";

/**
 * The tests, and what they run and expect, in the release and in the checkout. A new place for the helpers of tests needs a
 * line here. Otherwise they count as source, and a test of the release could get a private export from one of them.
 */
const OF_TESTS: readonly RegExp[] = [
  /_test\.ts$/,
  /^(bench|tests|tools|testing\/conformance|toolkit\/cli\/golden)\//,
  /^engines\/\w+\/test_support\//,
  // Snippets in the manual and examples are programs of the release, too.
  /\.md$|^(docs|examples)\//,
];

/** The files that a runtime imports or starts. */
const MODULE = /(?<!\.d)\.(ts|js|mjs)$/;

/** Whether a file belongs to the tests, and not to the source that they test. */
export function isOfTests(path: string): boolean {
  return OF_TESTS.some((pattern) => pattern.test(path));
}

/** Returns the source files that users can import or run. */
export async function entriesIn(root: string): Promise<ReadonlySet<string>> {
  const config = await readFile(join(root, "deno.json"), "utf8");
  const { exports }: { exports: Record<string, string> } = JSON.parse(config.replace(/^\s*\/\/.*$/gm, ""));
  return new Set([...Object.values(exports).map((path) => path.slice("./".length)), "toolkit/cli/main.ts"]);
}

/**
 * Replaces the source in the folder of a release with the source of a checkout. At the old path of a module that has moved, it
 * leaves a module that exports the new one. Any other file that has moved is also copied to its old path.
 *
 * @returns The private exports that the checkout no longer has. The tests get the release's own code for these.
 * @throws {Error} If `moves` or `renames` does not describe the checkout.
 */
export async function replaceSource(
  release: string,
  checkout: string,
  moves: Moves,
  renames: Renames = {},
): Promise<string[]> {
  const entries = await entriesIn(release);
  const [released, current] = await Promise.all([filesOf(release), filesOf(checkout)]);
  const places = placesOf(moves, { release: released, checkout: current, isOfTests });
  const [arrived, known] = [new Set(places.values()), new Set(released)];
  const changes: Change[] = [];
  const noteChange = (path: string, before: Buffer, after: Buffer): void => {
    if (MODULE.test(path) && path.endsWith(".ts") && !entries.has(path)) {
      changes.push({ path, before: before.toString(), after: after.toString() });
    }
  };

  for (const path of current.filter((path) => !isOfTests(path))) {
    const target = join(release, path);
    const before = known.has(path) ? await readFile(target) : Buffer.alloc(0);
    const after = await readFile(join(checkout, path));
    if (known.has(path) && before.equals(after)) continue;
    await mkdir(dirname(target), { recursive: true });
    await writeFile(target, after);
    // A file that has moved is compared with the file at its old path.
    if (known.has(path) || !arrived.has(path)) noteChange(path, before, after);
  }

  for (const [path, place] of places.entries().filter(([path]) => !isOfTests(path))) {
    const target = join(release, path);
    const before = await readFile(target);
    const after = place === null ? Buffer.alloc(0) : await readFile(join(checkout, place));
    const isForwarded = place !== null && MODULE.test(path);
    const change = { path, before: before.toString(), after: after.toString() };
    await writeFile(target, isForwarded ? await forwarderOf(change, place, renames) : after);
    noteChange(path, before, after);
  }
  return await restorePrivateNames(release, changes, renames);
}

async function filesOf(root: string): Promise<string[]> {
  // `pathsIn` takes a link to a folder for a file.
  return (await pathsIn(root)).filter((path) => !/^(node_modules|dist|\.git)$/.test(path));
}

/**
 * Returns a module that stands for one that has moved. A copy would be a second instance, and Deno does not resolve links.
 * Started as a program, it runs the new module, although `import.meta.main` is `false` there.
 */
async function forwarderOf(
  { path, before, after }: Change,
  place: string,
  renames: Renames,
): Promise<string> {
  const [had, has] = await Promise.all([exportsOf(before), exportsOf(after)]);
  had.delete("default");
  if (had.size > 0 && !had.values().some((name) => has.has(renames[path]?.[name] ?? name))) {
    throw wrongMoves([`${place} has none of the exports of ${path}, such as ${[...had][0]}.`]);
  }
  const from = JSON.stringify(`./${posix.relative(posix.dirname(path), place)}`);
  return `export * from ${from};\n${has.has("default") ? `export { default } from ${from};\n` : ""}`;
}
