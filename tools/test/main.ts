/**
 * Runs the files `*_test.ts` on Deno, Bun and Node, each in its own process. The last line is the total of the three
 * runtimes: `N passed, N failed`.
 *
 * ```
 * deno task test [--runtime=deno,bun,node] [--jobs=4] [--timeout=600] [--ci] [--bare] [--root=folder] [part of a path]…
 * deno task test:all [--rest] [the same]
 * deno task test:long [--group=kafka] [the same]
 * ```
 *
 * `test` runs most files on one runtime. `test:all` is `--all`, and `--rest` leaves out of it what `test` runs. `test:long`
 * is `--long`. plan.ts says what each command runs, and groups.ts has the groups. A file that a part of its
 * path names runs on all its runtimes.
 *
 * What does not run counts as failed: a file without tests, and a file that fails outside of its tests or does not end in
 * time.
 *
 * `--bare` hides all programs that a fresh machine lacks. With `--ci`, or `CI` in the environment, every file has to pass
 * that way, too: a file sees those programs only once it asks for one (`without` of programs.ts), and then runs a second
 * time without them, on one runtime. In the first run, a skipped test counts as failed.
 *
 * Tests do not see `MUON_*` and `MICRO_*` variables, which configure services. There are two exceptions:
 * `MUON_REQUIRE_BACKENDS` (if true, a missing backend is a failure, as in CI) and `MUON_KV_URL`, the address of a
 * remote KV.
 *
 * @module
 */

import { readFileSync, rmSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { createBarePath } from "./bare_path.ts";
import { pathsIn } from "../files.ts";
import type { Runtime } from "../runtimes.ts";
import { killAll, runFile } from "./file.ts";
import { readTestFlags, type TestFlags } from "./flags.ts";
import { groupOf } from "./groups.ts";
import { Output } from "./output.ts";
import { quickest, readTestFile, runtimesOf, type TestFile } from "./plan.ts";

/** Imports of the files that take longest: they start processes or servers, or run a conformance suite. */
const SLOW = /from "[^"]*(processes\.ts|child_process|programs\.ts|support\/|conformance\/|suite\.ts)/;

let flags: TestFlags;
let files: readonly TestFile[];
try {
  flags = readTestFlags();
  files = await findFiles();
} catch (error) {
  console.log(`${(error as Error).message}\n\n0 passed, 1 failed`);
  process.exit(1);
}

const shared = await mkdtemp(join(tmpdir(), "muon-tests-"));
process.on("exit", () => {
  killAll();
  rmSync(shared, { recursive: true, force: true, maxRetries: 3 });
});
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, () => process.exit(130));

const fullPath = process.env.PATH ?? "";
const PATH = flags.ci || flags.bare ? await createBarePath(join(shared, ".bin")) : fullPath;
const common = { root: flags.root, shared, timeout: flags.timeout };
const hidden = { ...common, strict: false, env: { PATH, MUON_TEST_BARE: "true" } };
const usual = {
  ...common,
  strict: flags.ci,
  env: { PATH, ...(flags.ci && { MUON_TEST_PATH: fullPath, MUON_REQUIRE_BACKENDS: "true" }) },
};

const output = new Output(files.length);
const together = files.filter(({ alone }) => !alone);
// The slow files first, so that the quick ones keep all cores busy until the end.
const queue = [...new Set([...together.filter(({ path }) => SLOW.test(textOf(path))), ...together])];
await Promise.all(Array.from({ length: flags.jobs }, async () => {
  for (let file = queue.shift(); file !== undefined; file = queue.shift()) await runEverywhere(file);
}));
for (const file of files.filter(({ alone }) => alone)) await runEverywhere(file);
process.exitCode = output.finish() ? 0 : 1;

/** Returns the files of this run. Throws if there are none, or if a part of a path names none. */
async function findFiles(): Promise<TestFile[]> {
  const { root, parts, group, scope, runtimes } = flags;
  const named = (await pathsIn(root))
    .filter((path) => path.endsWith("_test.ts"))
    .filter((path) => parts.length === 0 || parts.some((part) => path.includes(part)));
  const found = named.filter((path) => group === undefined || groupOf(path) === group)
    .map((path) => readTestFile(path, textOf(path)))
    .filter((file) => runtimesOf(file, scope, runtimes).length > 0);
  const unused = parts.find((part) => !found.some(({ path }) => path.includes(part)));
  if (unused !== undefined) {
    const leftOut = named.find((path) => path.includes(unused));
    if (leftOut === undefined) throw new Error(`No test file has "${unused}" in its path.`);
    const task = leftOut.endsWith("_long_test.ts") ? "test:long" : "test";
    throw new Error(`This command leaves out ${leftOut}. To run that file: deno task ${task} ${leftOut}`);
  }
  const skipped = found.filter(({ posix }) => posix && process.platform === "win32");
  for (const { path } of skipped) console.log(`Skipped, because it needs Linux or macOS: ${path}`);
  if (found.length === skipped.length) throw new Error("This command has no test file to run.");
  return found.filter((file) => !skipped.includes(file));
}

/** Runs a file on one runtime after the other, so that it never competes with itself for a port or a folder. */
async function runEverywhere(file: TestFile): Promise<void> {
  using _ = output.running(file.path);
  const needy: Runtime[] = [];
  for (const runtime of runtimesOf(file, flags.scope, flags.runtimes)) {
    const outcome = await runFile(file.path, { runtime, ...(flags.bare ? hidden : usual) });
    output.add(outcome);
    if (outcome.needsPrograms) needy.push(runtime);
  }
  const hiddenByTest = flags.scope === "rest" && runtimesOf(file, "quick", flags.runtimes).length > 0;
  if (flags.ci && !flags.bare && needy.length > 0 && !hiddenByTest) {
    output.add(await runFile(file.path, { runtime: quickest(needy), ...hidden }), { repeat: true });
  }
}

function textOf(path: string): string {
  return readFileSync(join(flags.root, path), "utf8");
}
