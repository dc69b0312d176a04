/**
 * Finds the runs that a command line asks for.
 *
 * @module
 */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { pathsIn } from "../files.ts";
import type { TestFlags } from "./flags.ts";
import { groupOf } from "./groups.ts";
import { isSource, testsNear } from "./nearby_tests.ts";
import { isPartial, readTestFile, type Run, runsOf } from "./plan.ts";

/**
 * Returns what a command runs.
 *
 * @throws {Error} If that is nothing, or if a part of a path names no file.
 */
export async function findRuns(flags: TestFlags): Promise<Run[]> {
  const { root, parts } = flags;
  const paths = await pathsIn(root);
  const tests = paths.filter((path) => path.endsWith("_test.ts"));
  const { sources = [], texts = [] } = Object.groupBy(
    parts,
    (part) => isSource(part) && paths.includes(part) ? "sources" : "texts",
  );
  const named = (path: string): boolean => parts.length === 0 || texts.some((text) => path.includes(text));
  const possible = (sources.length > 0 ? tests : tests.filter(named)).flatMap((path) => runsIn(path, flags));
  const candidates = [...new Set(possible.map(({ file }) => file.path))];

  const unused = texts.find((text) => !candidates.some((path) => path.includes(text)));
  if (unused !== undefined) {
    const leftOut = tests.find((path) => path.includes(unused));
    if (leftOut === undefined) {
      throw new Error(
        `No test file has "${unused}" in its path, and no source file has this path from the project's root.`,
      );
    }
    const task = leftOut.endsWith("_long_test.ts") ? "test:long" : "test";
    throw new Error(`This command leaves out ${leftOut}. To run that file: deno task ${task} ${leftOut}`);
  }
  const near = sources.flatMap((source) => {
    const { direct, indirect } = testsNear([source], { root, paths, tests: candidates });
    const closest = direct.length > 0 ? direct : indirect;
    if (closest.length === 0) {
      throw new Error(`No test of this command is near ${source}. Name a part of a test's path.`);
    }
    console.log(`The tests of ${source}:\n${closest.map((path) => `  ${path}\n`).join("")}`);
    return closest;
  });
  return onThisSystem(possible.filter(({ file }) => named(file.path) || near.includes(file.path)));
}

/** Returns the runs of a file that the stages, the group and the runtimes of the command have. */
function runsIn(path: string, { root, group, stages, runtimes }: TestFlags): Run[] {
  if (group !== undefined && groupOf(path) !== group) return [];
  return runsOf(readTestFile(path, readFileSync(join(root, path), "utf8")), runtimes)
    .filter((run) => stages === "named" ? isNamedRun(run) : stages.includes(run.stage));
}

/** A file that the command line names runs whole, and on all its runtimes. */
function isNamedRun(run: Run): boolean {
  return !isPartial(run) && !run.file.path.endsWith("_long_test.ts");
}

/** Leaves out the runs that this operating system cannot do, and says so. */
function onThisSystem(runs: readonly Run[]): Run[] {
  const skipped = runs.filter(({ file }) => file.marks.has("posix") && process.platform === "win32");
  for (const { path } of new Set(skipped.map(({ file }) => file))) {
    console.log(`Skipped, because it needs Linux or macOS: ${path}`);
  }
  if (runs.length === skipped.length) throw new Error("This command has no test file to run.");
  return runs.filter((run) => !skipped.includes(run));
}
