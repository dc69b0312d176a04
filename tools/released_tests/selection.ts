/**
 * Finds the test files of a release that test public behaviour.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { readdir, readFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { pathsIn } from "../files.ts";
import { readTestFile, type TestFile } from "../test/plan.ts";
import { entriesIn, isOfTests } from "./tree.ts";

/** Tests of the project's own tools, and tests that take hours. */
const LEFT_OUT = /^(bench|tools)\/|_long_test\.ts$/;

/** The ways in which a test reaches a file that it does not import statically. */
const FINDS_FILES = /\bROOT\b|\bimport\.meta\b|\bimport\(/;

/** A test that imports this file starts programs, which use the package as users do. */
const PROCESSES = /^tests\/(support\/)?processes\.ts$/;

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
  const isPublic = (path: string) =>
    entries.has(path) || PROCESSES.test(path) || path.startsWith("@muon/muon");
  return tests.filter(({ path, installs }) => {
    const reached = new Set([path]);
    for (const file of reached) for (const imported of imports.get(file) ?? []) reached.add(imported);
    return !installs && reached.values().some(isPublic);
  });
}

/**
 * Whether the tests of a checkout already run a test file of a release: neither the file nor a helper that it imports was
 * edited, and none of them finds other files of the project, such as fixtures or pages, by a path. A file that has only
 * moved into a folder of `tests/` is not edited.
 */
export async function isUnedited(path: string, release: string, checkout: string): Promise<boolean> {
  const reached = new Set([path]);
  for (const file of reached) {
    const [text, current] = await Promise.all([
      textOf(join(release, file)),
      textOf(await placeIn(checkout, file)),
    ]);
    if (essenceOf(text) !== essenceOf(current) || FINDS_FILES.test(text)) return false;
    // The tools start servers and runtimes, and expect nothing.
    const helpers = importsOf(file, text).filter((one) => isOfTests(one) && !one.startsWith("tools/"));
    for (const helper of helpers) reached.add(helper);
  }
  return true;
}

/** Returns where a file of a release is in a checkout. */
async function placeIn(checkout: string, file: string): Promise<string> {
  const same = join(checkout, file);
  if (posix.dirname(file) !== "tests" || existsSync(same)) return same;
  const folders = await readdir(join(checkout, "tests"));
  return folders.map((folder) => join(checkout, "tests", folder, posix.basename(file))).find(existsSync) ??
    same;
}

function textOf(file: string): Promise<string> {
  return readFile(file, "utf8").catch(() => "");
}

/** Removes the lines for the runner, and what a move changes: the way up in imports, and their line breaks. */
function essenceOf(text: string): string {
  return text.replace(/^\/\/ test: .*\n/gm, "")
    .replace(/^import [^;]*;/gm, (statement) => statement.replace(/(?<=")(\.\.?\/)+|,(?=\s*})|\s/g, ""));
}

function importsOf(path: string, text: string): string[] {
  return [...text.matchAll(/^(?:import|export) (?!type )[^;"]* from "([^"]+)"/gm)]
    .map(([, specifier = ""]) => specifier.startsWith(".") ? posix.join(path, "..", specifier) : specifier);
}
