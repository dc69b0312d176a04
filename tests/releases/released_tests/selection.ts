/**
 * Finds the test files of a release that test public behaviour.
 *
 * @module
 */

import { readFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { pathsIn } from "../../../tools/files.ts";
import type { ReleasedRunner } from "./runner.ts";
import { isOfTests } from "./tree.ts";

/** Tests of the project's own tools, and tests that take hours. */
const LEFT_OUT = /^(bench|tools|tests\/releases\/(api|released_tests))\/|_long_test\.ts$/;

/** A test that imports this file starts programs, which use the package as users do. */
const PROCESSES = "tests/support/processes.ts";

/** A test that imports this file needs a server or another program, at least for some of its tests. */
const PROGRAMS = "tools/programs.ts";

/** The marks of the files that take much time. */
const DEAR = /^(alone|heavy|very heavy|slow, on \w+)$/;

/** The test of what all commands print. */
const GOLDEN_TEST = "toolkit/cli/golden_test.ts";

/** A test file of public behaviour. */
export interface PublicTest {
  /** From the release's root, with `/`. */
  readonly path: string;
  /** Whether the file needs the machine for itself. */
  readonly alone: boolean;
  /**
   * Whether `--quick` runs the file: it is light, needs no other program, and imports no private source itself. The test
   * of the golden files also runs. This depends only on the release.
   */
  readonly quick: boolean;
  /** Whether the release itself runs the file in a process that it shares with other files. */
  readonly shares: boolean;
  /** Whether the file compares output with golden files. */
  readonly golden: boolean;
}

/** Options of {@link publicTestsIn}. */
export interface SelectionOptions extends Pick<ReleasedRunner, "readTestFile"> {
  /** The source files that users of the release can import or run. */
  readonly entries: ReadonlySet<string>;
}

/**
 * Returns the test files that use an entry of the package or start programs, directly or through their helpers. Files
 * that pack or install the package are left out, because the release's tools cannot build a later source.
 */
export async function publicTestsIn(
  root: string,
  { entries, readTestFile }: SelectionOptions,
): Promise<PublicTest[]> {
  const paths = new Set(await pathsIn(root));
  const texts = new Map<string, string>();
  for (const path of paths.values().filter((path) => path.endsWith(".ts") && isOfTests(path))) {
    texts.set(path, await readFile(join(root, path), "utf8"));
  }
  const imports = new Map(texts.entries().map(([path, text]) => [path, importsOf(path, text)]));
  const isPublic = (path: string) => entries.has(path) || path === PROCESSES || path.startsWith("@muon/muon");
  const isPrivate = (path: string) => paths.has(path) && !isOfTests(path) && !entries.has(path);
  return [...texts].flatMap(([path, text]) => {
    if (!path.endsWith("_test.ts") || LEFT_OUT.test(path)) return [];
    const { marks } = readTestFile(path, text);
    const reached = new Set([path]);
    for (const file of reached) for (const imported of imports.get(file) ?? []) reached.add(imported);
    if (marks.has("installs") || !reached.values().some(isPublic)) return [];
    const isLight = !marks.values().some((mark) => DEAR.test(mark));
    const shares = isLight && !marks.has("own process");
    const quick = isLight && !reached.has(PROGRAMS) && !imports.get(path)!.some(isPrivate) ||
      path === GOLDEN_TEST;
    return { path, alone: marks.has("alone"), quick, shares, golden: text.includes("assertGolden(") };
  });
}

function importsOf(path: string, text: string): string[] {
  return [...text.matchAll(/^(?:import|export) (?!type )[^;"]* from "([^"]+)"/gm)]
    .map(([, specifier = ""]) => specifier.startsWith(".") ? posix.join(path, "..", specifier) : specifier);
}
