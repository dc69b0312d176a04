/**
 * Finds the test files of a release that test public behaviour.
 *
 * @module
 */

import { readFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { pathsIn } from "../files.ts";
import { readTestFile, type TestFile } from "../test_plan.ts";
import { entriesIn, isOfTests } from "./tree.ts";

/** Tests of the project's own tools, and tests that take hours. */
const LEFT_OUT = /^(bench|tools)\/|_long_test\.ts$/;

/** The ways in which a test reaches a file that it does not import statically. */
const FINDS_FILES = /\bROOT\b|\bimport\.meta\b|\bimport\(/;

/** A test that imports this file starts programs, which use the package as users do. */
const PROCESSES = "tests/processes.ts";

/**
 * Returns the test files that use an entry of the package or start programs, directly or through their helpers. Files
 * that pack or install the package are left out, because the release's tools cannot build a later source.
 */
export async function publicTestsIn(root: string): Promise<TestFile[]> {
  const entries = await entriesIn(root);
  const imports = new Map<string, readonly string[]>();
  const tests: TestFile[] = [];
  for (const path of (await pathsIn(root)).filter((path) => path.endsWith(".ts") && isOfTests(path))) {
    const text = await readFile(join(root, path), "utf8");
    imports.set(path, importsOf(path, text));
    if (path.endsWith("_test.ts") && !LEFT_OUT.test(path)) tests.push(readTestFile(path, text));
  }
  const isPublic = (path: string) => entries.has(path) || path === PROCESSES || path.startsWith("@muon/muon");
  return tests.filter(({ path, installs }) => {
    const reached = new Set([path]);
    for (const file of reached) for (const imported of imports.get(file) ?? []) reached.add(imported);
    return !installs && reached.values().some(isPublic);
  });
}

/**
 * Whether the tests of a checkout already run a test file of a release: neither the file nor a helper that it imports was
 * edited, and none of them finds other files of the project, such as fixtures or pages, by a path.
 */
export async function isUnedited(path: string, release: string, checkout: string): Promise<boolean> {
  const reached = new Set([path]);
  for (const file of reached) {
    const read = (root: string): Promise<string> => readFile(join(root, file), "utf8").catch(() => "");
    const text = await read(release);
    if (text !== await read(checkout) || FINDS_FILES.test(text)) return false;
    // The tools start servers and runtimes, and expect nothing.
    const helpers = importsOf(file, text).filter((one) => isOfTests(one) && !one.startsWith("tools/"));
    for (const helper of helpers) reached.add(helper);
  }
  return true;
}

function importsOf(path: string, text: string): string[] {
  return [...text.matchAll(/^(?:import|export) (?!type )[^;"]* from "([^"]+)"/gm)]
    .map(([, specifier = ""]) => specifier.startsWith(".") ? posix.join(path, "..", specifier) : specifier);
}
