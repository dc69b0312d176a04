/**
 * Runs the unedited tests of the last release against the current source, on Bun. The last line is `N passed, N failed`.
 *
 * ```
 * deno task test:released [--servers] [--edited] [--jobs=4] [--timeout=600] [part of a path]…
 * ```
 *
 * selection.ts says which files run, and accepted.ts lists the tests that may fail. Tests that need a server or another
 * program run only with `--servers`. `--edited` leaves out the files that `test:all` runs unchanged.
 *
 * @module
 */

import { rmSync } from "node:fs";
import { mkdir, mkdtemp, realpath, symlink } from "node:fs/promises";
import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { asCount, fromRoot } from "../flag_values.ts";
import { hasCommit, LAST_RELEASE, unpack } from "../releases.ts";
import { ROOT } from "../runtimes.ts";
import { Output } from "../test/output.ts";
import type { TestFile } from "../test/plan.ts";
import { ownState } from "../test/state.ts";
import { ACCEPTED } from "./accepted.ts";
import { isUnedited, publicTestsIn } from "./selection.ts";
import { replaceSource } from "./tree.ts";
import { unacceptedFailures } from "./verdict.ts";

const shared = await realpath(await mkdtemp(join(tmpdir(), "muon-released-")));
const root = join(shared, LAST_RELEASE);
process.on("exit", () => rmSync(shared, { recursive: true, force: true, maxRetries: 3 }));
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, () => process.exit(130));

try {
  process.exitCode = await main() ? 0 : 1;
} catch (error) {
  console.log(`${(error as Error).message}\n\n0 passed, 1 failed`);
  process.exit(1);
}

/** Returns whether all failures are accepted. */
async function main(): Promise<boolean> {
  const { values: flags, positionals: parts } = parseArgs({
    allowPositionals: true,
    options: {
      servers: { type: "boolean", default: false },
      edited: { type: "boolean", default: false },
      jobs: { type: "string", default: String(Math.min(availableParallelism() * 2, 8)) },
      timeout: { type: "string", default: "600" },
    },
  });
  const jobs = asCount("jobs", flags.jobs);
  const timeout = asCount("timeout", flags.timeout) * 1000;
  const files: TestFile[] = [];
  for (const file of await prepare(parts.map((part) => fromRoot(part, ROOT)))) {
    if (!(flags.edited && await isUnedited(file.path, root, ROOT))) files.push(file);
  }

  // The release's own runner sets the variables that its tests read.
  const { killAll, runFile }: typeof import("../test/file.ts") = await import(
    pathToFileURL(join(root, "tools", "test_file.ts")).href
  );
  process.prependListener("exit", killAll);
  const output = new Output(files.length);
  const run = async ({ path }: TestFile): Promise<void> => {
    using _ = output.running(path);
    const env = { ...ownState(await mkdtemp(join(shared, "home-"))), MUON_TEST_BARE: String(!flags.servers) };
    const outcome = await runFile(path, { runtime: "bun", root, shared, timeout, strict: false, env });
    const failed = unacceptedFailures(outcome, ACCEPTED);
    // Advice to install programs would mislead while the task itself hides them.
    output.add({ ...outcome, failed, ...!flags.servers && { missing: [], skipped: [] } });
  };

  const queue = files.filter(({ alone }) => !alone).values();
  await Promise.all(Array.from({ length: jobs }, async () => {
    for (const file of queue) await run(file);
  }));
  for (const file of files.filter(({ alone }) => alone)) await run(file);
  return output.finish();
}

/** Fills `root` with the release's tests and the current source. Returns the test files that these parts of paths name. */
async function prepare(parts: readonly string[]): Promise<TestFile[]> {
  if (!hasCommit(LAST_RELEASE)) {
    throw new Error(
      `The task needs git and the commit ${LAST_RELEASE}. In a shallow clone, run "git fetch --unshallow".`,
    );
  }
  await mkdir(root);
  unpack(LAST_RELEASE, root);
  const files = await publicTestsIn(root);
  const unknown = parts.find((part) => !files.some(({ path }) => path.includes(part))) ??
    ACCEPTED.find(({ file }) => !files.some(({ path }) => path === file))?.file;
  if (unknown !== undefined) {
    throw new Error(`${LAST_RELEASE} has no test file of public behaviour with "${unknown}" in its path.`);
  }
  console.log(
    `The tests of ${LAST_RELEASE}. Failures that tools/released_tests/accepted.ts lists: ${ACCEPTED.length}`,
  );
  for (const name of await replaceSource(root, ROOT)) console.log(`Gone, so taken from the release: ${name}`);
  await symlink(join(ROOT, "node_modules"), join(root, "node_modules"), "junction");
  return files.filter(({ path }) => parts.length === 0 || parts.some((part) => path.includes(part)));
}
