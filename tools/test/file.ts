/**
 * Runs one test file on one runtime, in its own process.
 *
 * @module
 */

import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtemp, readFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { readReport, type Report } from "./junit.ts";
import type { ProgramName } from "../programs.ts";
import { type Command, ROOT, type Runtime, testCommand } from "../runtimes.ts";
import { ownState } from "./state.ts";
import { hasCode } from "../../runtime/system/system_error.ts";
import { killProcess } from "../../toolkit/process/child_process.ts";

/** How a file is run. */
export interface RunOptions {
  readonly runtime: Runtime;
  /** The folder that the file's path starts from. */
  readonly root: string;
  /** The run's own folder, for reports and for what tests share. */
  readonly shared: string;
  /** Time after which the file is killed, in ms. */
  readonly timeout: number;
  /** Whether a skipped test counts as failed. One that does not apply never does. */
  readonly strict: boolean;
  /** Whether the file may stop at its first failure. @default {false} */
  readonly bail?: boolean;
  /** More environment variables. */
  readonly env: Readonly<Record<string, string>>;
}

/** What became of a file. `failed` also has what went wrong outside of its tests. */
export interface Outcome extends Report {
  readonly file: string;
  readonly runtime: Runtime;
  /** Whether it asked for programs of `programs.ts`. */
  readonly needsPrograms: boolean;
  /** The programs for want of which it skipped tests. */
  readonly missing: readonly ProgramName[];
  readonly output: string;
  readonly seconds: number;
}

/** The variables of muon that tests see. */
const FOR_TESTS: ReadonlySet<string> = new Set(["MUON_REQUIRE_BACKENDS", "MUON_KV_URL"]);

const children = new Set<ChildProcess>();

/** Kills all files that are running, and what they have started. */
export function killAll(): void {
  for (const child of children) killGroup(child);
}

/** Runs a file. */
export async function runFile(file: string, options: RunOptions): Promise<Outcome> {
  const { runtime, root, shared, timeout, strict, bail } = options;
  const start = performance.now();
  const report = join(shared, `${randomUUID()}.xml`);
  const read = (ending: string) => readFile(report + ending, "utf8").catch(() => undefined);
  // The runtime's own timeout is longer, so that this tool ends a hanging test.
  const command = testCommand(runtime, join(root, file), { report, timeout: timeout * 2, shared, bail });
  const env = {
    ...ownState(await mkdtemp(join(shared, "home-"))),
    MUON_TEST_RUNTIME: runtime,
    MUON_TEST_SHARED: shared,
    MUON_TEST_MISSING: `${report}.missing`,
  };
  const { ended, output, printed } = await run(
    { ...command, env: { ...command.env, ...env, ...options.env } },
    timeout,
  );

  const { passed, failed, skipped, notApplicable } = readReport(await read("") ?? "", printed);
  const uncaught = await read(".uncaught");
  const noted = await read(".missing");
  const missing = (noted?.match(/.+/g) ?? []) as ProgramName[];

  const problems = [...failed];
  if (uncaught !== undefined) problems.push(`an error that nobody caught: ${uncaught.trim()}`);
  if (ended === "late") {
    const last = output.trim().split("\n").at(-1)!.trim();
    problems.push(`it had not ended after ${timeout / 1000} s, and was killed. Its last line: ${last}`);
  } else if (failed.length === 0 && ended !== "code 0") problems.push(`it ended with ${ended}`);
  // Bun reports nothing of a skipped `describe`: only `missing` tells that from an empty file.
  else if (passed + problems.length + skipped.length + notApplicable.length + missing.length === 0) {
    problems.push("it ended without a test");
  }
  if (strict) problems.push(...skipped.map((name) => `skipped, which counts as failed: ${name}`));
  const seconds = (performance.now() - start) / 1000;
  return {
    file,
    runtime,
    passed,
    failed: problems,
    skipped,
    notApplicable,
    needsPrograms: noted !== undefined,
    missing,
    output,
    seconds,
  };
}

/** Runs a command in its own process group. Kills what is left of the group at the end. */
function run(command: Command, timeout: number): Promise<{ ended: string; output: string; printed: string }> {
  return new Promise((resolve, reject) => {
    const inherited = Object.entries(process.env).filter(([name]) =>
      FOR_TESTS.has(name) || !/^(MICRO|MUON)_/.test(name)
    );
    const child = spawn(command.file, command.args, {
      cwd: ROOT,
      env: { ...Object.fromEntries(inherited), NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1", ...command.env },
      stdio: ["ignore", "pipe", "pipe"],
      // On Windows, this would open a console for each program that the test starts.
      detached: process.platform !== "win32",
    });
    children.add(child);
    let output = "";
    // The standard output alone, where no line is cut in two by the other stream.
    let printed = "";
    let ended = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8");
      stream.on("data", (chunk: string) => output += chunk);
    }
    child.stdout.on("data", (chunk: string) => printed += chunk);
    const timer = setTimeout(() => {
      ended = "late";
      killGroup(child);
    }, timeout);
    child.on("error", reject);
    // Child processes may keep the output open. `close` is emitted when they are gone, too.
    child.on("exit", (code, signal) => {
      clearTimeout(timer);
      ended ||= signal === null ? `code ${code}` : `signal ${signal}`;
      killGroup(child);
    });
    child.on("close", () => {
      children.delete(child);
      resolve({ ended, output, printed });
    });
  });
}

function killGroup(child: ChildProcess): void {
  if (process.platform === "win32") return killProcess(child);
  try {
    process.kill(-child.pid!, "SIGKILL");
  } catch (error) {
    // macOS reports EPERM for a group that has only zombies left.
    if (!hasCode(error, ["ESRCH", "EPERM"])) throw error;
  }
}
