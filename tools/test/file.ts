/**
 * Runs one test file on one runtime, in its own process.
 *
 * @module
 */

import { randomUUID } from "node:crypto";
import { mkdtemp, readFile } from "node:fs/promises";
import { join } from "node:path";
import { readReport, type Report } from "./junit.ts";
import type { ProgramName } from "../programs.ts";
import { type Runtime, testCommand } from "../runtimes.ts";
import { runProcess } from "./process.ts";
import { ownState } from "./state.ts";

/** How a file is run. */
export interface RunOptions {
  readonly runtime: Runtime;
  /** The folder that the file's path starts from. */
  readonly root: string;
  /** The run's own folder, for reports and for what tests share. */
  readonly shared: string;
  /** Time after which the process is killed, in ms. */
  readonly timeout: number;
  /** Kills the process. */
  readonly signal?: AbortSignal;
  /** Whether the file may stop at its first failure. @default {false} */
  readonly bail?: boolean;
  /** More environment variables. */
  readonly env: Readonly<Record<string, string>>;
}

/** What became of a file. `failed` also has what went wrong outside of its tests. */
export interface Outcome extends Report {
  readonly file: string;
  readonly runtime: Runtime;
  /** The programs for want of which it skipped tests. */
  readonly missing: readonly ProgramName[];
  readonly output: string;
  readonly seconds: number;
  /** CPU time, in seconds. In a shared process, it lacks the time of the programs that the file starts. */
  readonly cpu: number;
}

/** What a file needs of its environment. */
export interface Surroundings {
  /** The variables that give the file a state directory and files for notes. */
  readonly env: Readonly<Record<string, string>>;
  /** Reads which programs the file has missed. */
  missing(): Promise<ProgramName[]>;
  /** Reads the errors that uncaught.ts has noted. */
  uncaught(): Promise<string>;
}

/** Runs a file. */
export async function runFile(file: string, options: RunOptions): Promise<Outcome> {
  const { runtime, root, shared, timeout, bail } = options;
  const report = join(shared, `${randomUUID()}.xml`);
  // The runtime's own timeout is longer, so that this tool ends a hanging test.
  const command = testCommand(runtime, [join(root, file)], { report, timeout: timeout * 2, shared, bail });
  const { env, missing, uncaught } = await surroundingsOf(options);
  const { problem, late, output, stdout, seconds, cpu } = await runProcess(
    { ...command, env: { ...command.env, ...env, ...options.env } },
    options,
  );

  const results = readReport(await textOf(report), stdout);
  const failed = [...results.failed];
  if (late) failed.push(`it ${problem}. Its last line: ${output.trim().split("\n").at(-1)!.trim()}`);
  else if (problem !== undefined && results.failed.length === 0) failed.push(`it ${problem}`);
  const outcome = { ...results, file, runtime, failed, missing: await missing(), output, seconds, cpu };
  return withTests(withUncaught(outcome, await uncaught()));
}

/** Prepares the run of one file. */
export async function surroundingsOf({ runtime, shared }: RunOptions): Promise<Surroundings> {
  const home = await mkdtemp(join(shared, "home-"));
  const notes = `${home}.missing`;
  return {
    env: {
      ...ownState(home),
      MUON_TEST_RUNTIME: runtime,
      MUON_TEST_SHARED: shared,
      MUON_TEST_MISSING: notes,
      MUON_TEST_UNCAUGHT: `${home}.uncaught`,
    },
    missing: async () => ((await textOf(notes)).match(/.+/g) ?? []) as ProgramName[],
    uncaught: () => textOf(`${home}.uncaught`),
  };
}

/** Adds the errors that nobody has caught to an outcome. They count only if it has no failure, which they may have caused. */
export function withUncaught(outcome: Outcome, errors: string): Outcome {
  if (errors === "") return outcome;
  const failed = outcome.failed.length > 0
    ? outcome.failed
    : [`an error that nobody caught: ${errors.trim()}`];
  return { ...outcome, failed, output: `${outcome.output}\n${errors}` };
}

/** Returns the outcome, as a failure if the file had no test. */
export function withTests(outcome: Outcome): Outcome {
  const { passed, failed, skipped, notApplicable, missing } = outcome;
  // Bun reports nothing of a skipped `describe`: only `missing` tells that from an empty file.
  const isEmpty = passed + failed.length + skipped.length + notApplicable.length + missing.length === 0;
  return isEmpty ? { ...outcome, failed: ["it ended without a test"] } : outcome;
}

/** Reads a file that a process of tests may have written. */
export function textOf(path: string): Promise<string> {
  return readFile(path, "utf8").catch(() => "");
}
