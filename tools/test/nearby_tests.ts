/**
 * Finds the test files that reach a source file, by their folders and imports.
 *
 * @module
 */

import { readFileSync } from "node:fs";
import { join, posix } from "node:path";

/** The test files near some sources. */
export interface NearbyTests {
  /** Those that import a source, or lie beside one. */
  readonly direct: readonly string[];
  /** The others that lie beside a file that imports a source. */
  readonly indirect: readonly string[];
}

/** Whether a path is that of a source file, and not of a test or a page. */
export function isSource(path: string): boolean {
  return /\.tsx?$/.test(path) && !path.endsWith("_test.ts");
}

/**
 * Returns the test files near the sources.
 *
 * @param options `paths`: all files of the tree, from `root`. `tests`: the test files to choose from.
 */
export function testsNear(
  sources: readonly string[],
  { root, paths, tests }: {
    readonly root: string;
    readonly paths: readonly string[];
    readonly tests: readonly string[];
  },
): NearbyTests {
  const importsSource = (file: string): boolean =>
    readFileSync(join(root, file), "utf8").matchAll(/(?:from |import\()"(\.[^"]+)"/g)
      .some(([, path]) => sources.includes(posix.join(posix.dirname(file), path!)));
  const [own, ofImporters] = [foldersOf(sources), foldersOf(paths.filter(isSource).filter(importsSource))];
  const direct = tests.filter((test) => own.has(posix.dirname(test)) || importsSource(test));
  return {
    direct,
    indirect: tests.filter((test) => ofImporters.has(posix.dirname(test)) && !direct.includes(test)),
  };
}

/** Returns the folders whose tests lie beside these files. The tests at the top of a folder also cover its `internal/`. */
function foldersOf(files: readonly string[]): ReadonlySet<string> {
  const folders = files.map((file) => posix.dirname(file));
  return new Set([...folders, ...folders.map((folder) => folder.replace(/\/internal$/, ""))]);
}
