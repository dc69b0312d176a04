/**
 * Runs the unedited tests of the last release against the current source, on Bun. The last line is `N passed, N failed`.
 *
 * ```
 * deno task test:released [--servers] [--quick] [--isolate] [--jobs=4] [--timeout=600] [part of a path]…
 * ```
 *
 * selection.ts says which files run, moved.ts and renamed.ts where the release's source is now, and accepted.ts what may have
 * changed. Tests that need a server or another program run only with `--servers`. `--quick` runs a fixed part of the files, for CI.
 * Without `--servers` and `--isolate`, light files share their processes.
 *
 * @module
 */

import { rmSync } from "node:fs";
import { copyFile, mkdir, mkdtemp, readFile, realpath, symlink, writeFile } from "node:fs/promises";
import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { asCount, fromRoot } from "../../../tools/flag_values.ts";
import { hasCommit, LAST_RELEASE, unpack } from "../../../tools/releases.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { FRUGAL } from "../../../tools/test/frugal.ts";
import { SHARING } from "../../../tools/test/jobs.ts";
import { Output } from "../../../tools/test/output.ts";
import { SIZES_FILE } from "../sizes.ts";
import { ACCEPTED, ACCEPTED_LINES } from "./accepted.ts";
import { addCurrentGolden, expectGolden } from "./golden.ts";
import { REWORDED_HELP } from "./reworded_help.ts";
import { MOVED } from "./moved.ts";
import { RENAMED } from "./renamed.ts";
import { type ReleasedRunner, runnerIn } from "./runner.ts";
import { type PublicTest, publicTestsIn } from "./selection.ts";
import { entriesIn, replaceSource } from "./tree.ts";
import { unacceptedFailures, withFailingTests } from "./verdict.ts";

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
      quick: { type: "boolean", default: false },
      isolate: { type: "boolean", default: false },
      jobs: { type: "string", default: String(Math.min(availableParallelism() * 2, 8)) },
      timeout: { type: "string", default: "600" },
    },
  });
  const jobs = asCount("jobs", flags.jobs);
  const timeout = asCount("timeout", flags.timeout) * 1000;
  const { runner, tests } = await prepare();
  const files = chosen(flags.quick ? tests.filter(({ quick }) => quick) : tests, parts);
  const goldenDifferences = await expectGolden(root, ACCEPTED_LINES, REWORDED_HELP);
  await addCurrentGolden(root, ROOT);

  process.prependListener("exit", runner.killAll);
  const output = new Output(files.length);
  const run = async (...group: PublicTest[]): Promise<void> => {
    const paths = group.map(({ path }) => path);
    const golden = group.some(({ golden }) => golden);
    using _ = output.running(...paths);
    const env = {
      ...flags.quick && FRUGAL,
      MUON_TEST_BARE: String(!flags.servers),
      WRITE_GOLDEN: golden ? "1" : "",
    };
    const options = { runtime: "bun", root, shared, timeout, env } as const;
    const outcomes = paths.length === 1
      ? [await runner.runFile(paths[0]!, options)]
      : await runner.runTogether(paths, options);
    const differences = golden ? await goldenDifferences() : [];
    for (const outcome of outcomes) {
      output.add({
        ...outcome,
        failed: [
          ...unacceptedFailures(outcome, ACCEPTED),
          ...differences.map(({ path }) => `${path} differs`),
        ],
        output: [outcome.output, ...differences.map(({ path, text }) => `${path}: ${text}`)].join("\n"),
        // Advice to install programs would mislead while the task itself hides them.
        ...!flags.servers && { missing: [], skipped: [] },
      });
    }
  };
  const runInTurns = async (some: readonly PublicTest[]): Promise<void> => {
    for (const file of some) await run(file);
  };

  const { alone = [], golden = [], sharing = [], single = [] } = Object.groupBy(files, (file) => {
    if (file.alone) return "alone";
    if (file.golden) return "golden";
    return file.shares && !flags.servers && !flags.isolate ? "sharing" : "single";
  });
  const groups = Map.groupBy(sharing, (_, index) => Math.floor(index / SHARING));
  const queue = [
    // The files that write golden files take turns.
    () => runInTurns(golden),
    ...groups.values().map((group) => () => run(...group)),
    ...single.map((file) => () => run(file)),
  ].values();
  await Promise.all(Array.from({ length: jobs }, async () => {
    for (const job of queue) await job();
  }));
  await runInTurns(alone);
  return output.finish();
}

/** Fills `root` with the release's tests and the current source. */
async function prepare(): Promise<{ runner: ReleasedRunner; tests: PublicTest[] }> {
  if (!hasCommit(LAST_RELEASE)) {
    throw new Error(
      `The task needs git and the commit ${LAST_RELEASE}. In a shallow clone, run "git fetch --unshallow".`,
    );
  }
  await mkdir(root);
  unpack(LAST_RELEASE, root);
  // Before the source is replaced, because the runner imports some of it.
  const runner = await runnerIn(root);
  const tests = await publicTestsIn(root, { ...runner, entries: await entriesIn(root) });
  const unknown = ACCEPTED.find(({ file }) => !tests.some(({ path }) => path === file));
  if (unknown !== undefined) {
    throw new Error(`${LAST_RELEASE} has no test file of public behaviour at ${unknown.file}.`);
  }
  // The release's own file has the sizes of the release before it.
  await copyFile(join(ROOT, SIZES_FILE), join(root, SIZES_FILE));
  const harmful = ACCEPTED.filter(({ endsProcess }) => endsProcess);
  for (const [file, entries] of Map.groupBy(harmful, ({ file }) => file)) {
    const source = await readFile(join(root, file), "utf8");
    await writeFile(join(root, file), withFailingTests(source, entries.map(({ test }) => test)));
  }
  console.log(
    `The tests of ${LAST_RELEASE}. tests/releases/released_tests/accepted.ts lists ${ACCEPTED.length} failures and ` +
      `${ACCEPTED_LINES.length} lines of golden files.`,
  );
  for (const name of await replaceSource(root, ROOT, MOVED, RENAMED)) {
    console.log(`Gone, so taken from the release: ${name}`);
  }
  await symlink(join(ROOT, "node_modules"), join(root, "node_modules"), "junction");
  return { runner, tests };
}

/** Returns the files that these parts of paths name, or all files if there are no parts. */
function chosen(files: readonly PublicTest[], given: readonly string[]): PublicTest[] {
  const parts = given.map((part) => fromRoot(part, ROOT));
  const unknown = parts.find((part) => !files.some(({ path }) => path.includes(part)));
  if (unknown !== undefined) {
    throw new Error(
      `None of the test files that this task runs has "${unknown}" in its path in ${LAST_RELEASE}.`,
    );
  }
  return files.filter(({ path }) => parts.length === 0 || parts.some((part) => path.includes(part)));
}
