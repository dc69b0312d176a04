/**
 * Finds the source files that the command line names, and the test files that may cover them.
 *
 * @module
 */

import { readFileSync, statSync } from "node:fs";
import { join, posix } from "node:path";
import { pathsIn } from "../files.ts";
import { testsNear } from "../test/nearby_tests.ts";

/**
 * Returns the file of a target such as `os/kv/bucket.ts:10-20`.
 *
 * @throws {TypeError} If it is no source file of the tree.
 * @throws {RangeError} If the range has no line of the file.
 */
export function sourceOf(target: string, root: string): string {
  const file = posix.normalize(target.replace(/:\d+-\d+$/, ""));
  const exists = statSync(join(root, file), { throwIfNoEntry: false })?.isFile();
  if (!exists || file.startsWith("..") || !file.endsWith(".ts") || file.endsWith("_test.ts")) {
    throw new TypeError(
      `${target}: name a source file from the project's root, such as os/kv/bucket.ts or os/kv/bucket.ts:10-20`,
    );
  }
  const [first = 1, last = 1] = /:(\d+)-(\d+)$/.exec(target)?.slice(1).map(Number) ?? [];
  const lines = readFileSync(join(root, file), "utf8").trimEnd().split("\n").length;
  if (first < 1 || first > Math.min(last, lines)) {
    throw new RangeError(
      `${target}: name the first line and then the last. The file has the lines 1-${lines}`,
    );
  }
  return file;
}

/**
 * Returns the test files that import a source, lie beside a source, or lie beside a file that imports a source. The long
 * tests are left out.
 *
 * @param options `parts`: return the test files that have one of these texts in their path instead. A long test is
 * among them only if the text names it as one.
 * @throws {TypeError} If there is none, or a part matches none.
 */
export async function testsFor(
  sources: readonly string[],
  { root, parts }: { readonly root: string; readonly parts?: readonly string[] },
): Promise<string[]> {
  const paths = await pathsIn(root);
  const all = paths.filter((file) => file.endsWith("_test.ts"));
  const short = all.filter((test) => !test.endsWith("_long_test.ts"));
  if (parts === undefined) {
    const { direct, indirect } = testsNear(sources, { root, paths, tests: short });
    const nearby = [...direct, ...indirect].sort();
    if (nearby.length === 0) throw new TypeError(`No test is near ${sources.join(" or ")}: use --tests=PART`);
    return nearby;
  }
  const named = parts.flatMap((part) => {
    const found = (part.includes("_long") ? all : short).filter((test) => test.includes(part));
    if (found.length === 0) throw new TypeError(`--tests: no *_test.ts has "${part}" in its path`);
    return found;
  });
  return [...new Set(named)];
}
