/**
 * Runs the files `*_test.ts` on Deno, Bun and Node. The last line is the total of the three runtimes:
 * `N passed, N failed`.
 *
 * ```
 * deno task test [--runtime=deno,bun,node] [--jobs=4] [--timeout=600] [--dearest=20] [--isolate] [--ci] [--bare]
 *   [--continue] [--minutes=60] [--root=folder] [part of a test's path, or a source file]…
 * deno task test:all [--stage=ci] [the same]
 * deno task test:long [--group=kafka] [the same]
 * ```
 *
 * `test:all` is `--all`, and `test:long` is `--long`. plan.ts says what each command runs, groups.ts has the groups, and
 * contributing/tests.md describes the flags.
 *
 * What does not run counts as failed: a file without tests, and a file that fails outside of its tests or does not end in
 * time.
 *
 * @module
 */

import { rmSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { createBarePath } from "./bare_path.ts";
import { type Outcome, runFile } from "./file.ts";
import { readTestFlags, type TestFlags } from "./flags.ts";
import { FRUGAL } from "./frugal.ts";
import { doJobs, type Job, jobsOf } from "./jobs.ts";
import { Output } from "./output.ts";
import { isPartial, type Run, timeLimitOf } from "./plan.ts";
import { killAll } from "./process.ts";
import { SavedResults, verdictOf } from "./results.ts";
import { findRuns } from "./selection.ts";
import { runTogether } from "./shared_process.ts";

let flags: TestFlags;
let runs: readonly Run[];
try {
  flags = readTestFlags();
  runs = await findRuns(flags);
} catch (error) {
  console.log(`${(error as Error).message}\n\n0 passed, 1 failed`);
  process.exit(1);
}

const shared = await mkdtemp(join(tmpdir(), "muon-tests-"));
process.on("exit", () => {
  killAll();
  // Repeat the removal, because a process that was just killed may still create a file. Deno ignores `maxRetries`.
  for (let attempt = 1;; attempt++) {
    try {
      return rmSync(shared, { recursive: true, force: true });
    } catch (error) {
      if (attempt === 20) throw error;
    }
  }
});
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
  process.on(signal, () => {
    console.log("\nInterrupted. To go on, repeat the command with --continue.");
    process.exit(130);
  });
}

const PATH = await createBarePath(join(shared, ".bin"));
const hiddenEnv = { PATH, MUON_TEST_BARE: "true" };
// In CI, a file sees the machine's programs only once it asks for one (`without` of programs.ts).
const ciEnv = { PATH, MUON_TEST_PATH: process.env.PATH ?? "", MUON_REQUIRE_BACKENDS: "true" };

const saved = new SavedResults(flags.root);
// A new pass forgets the results of its runs. Otherwise, continuing it would take those of an earlier pass.
if (!flags.continues) { for (const run of runs) saved.forget(run); }
const results = new Map(runs.map((run) => [run, flags.continues ? saved.read(run) : undefined]));
const { failed = [], missing = [] } = Object.groupBy(runs, (run) => verdictOf(results.get(run)));

const sitting = flags.sitting === undefined ? undefined : AbortSignal.timeout(flags.sitting);
const output = new Output(results, failed.length + missing.length);
for (const part of [failed, missing]) await doJobs(jobsOf(part, flags), { limit: flags.jobs, run: runJob });
const note = runs.some(isPartial) && runs.every(({ hidden }) => hidden)
  ? "This command starts no servers. The task test:all also runs the tests that need them."
  : undefined;
process.exitCode = output.finish({ dearest: flags.dearest, note }) ? 0 : 1;

async function runJob(job: Job): Promise<void> {
  if (sitting?.aborted) return;
  const [{ file, runtime, stage, hidden }] = job;
  const paths = job.map(({ file }) => file.path);
  using _ = output.running(...paths);
  const env = {
    ...(stage === "quick" || stage === "ci") && FRUGAL,
    ...hidden || flags.bare ? hiddenEnv : flags.ci ? ciEnv : {},
  };
  const timeout = flags.timeout ?? timeLimitOf(file);
  const options = { runtime, root: flags.root, shared, timeout, env, signal: sitting };
  const outcomes = job.length === 1 ? [await runFile(paths[0]!, options)] : await runTogether(paths, options);
  // A run that the end of the sitting has killed has no result.
  if (sitting?.aborted) return;
  for (const outcome of outcomes) {
    const run = job[paths.indexOf(outcome.file)]!;
    output.add(run, saved.save(run, judged(outcome, run)));
  }
}

/** Decides whether the tests that a run has skipped are failures. */
function judged(outcome: Outcome, run: Run): Outcome {
  const { failed, skipped, missing } = outcome;
  if (isPartial(run)) return { ...outcome, skipped: [], missing: [] };
  if (run.hidden && missing.length > 0) {
    // Without the line, no command would run these tests.
    const advice = `it needs ${[...new Set(missing)].join(", ")}, so it needs the line "// test: programs"`;
    return { ...outcome, failed: [...failed, advice], skipped: [], missing: [] };
  }
  if (!flags.ci || flags.bare) return outcome;
  return {
    ...outcome,
    failed: [...failed, ...skipped.map((name) => `skipped, which counts as failed: ${name}`)],
  };
}
