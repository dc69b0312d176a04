/**
 * Runs a process of tests with a time limit, and measures it.
 *
 * @module
 */

import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { type Command, ROOT } from "../runtimes.ts";
import { hasCode } from "../../runtime/base/system/system_error.ts";
import { killProcess } from "../../toolkit/process/child_process.ts";
import { configuresServices } from "./state.ts";

/** What a process has done. */
export interface Ended {
  /** What was wrong with its end, as the end of a sentence; `undefined` if its exit code is 0. */
  readonly problem: string | undefined;
  /** Whether it was killed at its time limit. */
  readonly late: boolean;
  /** Both streams. */
  readonly output: string;
  /** The standard output alone, where no line is cut in two by the other stream. */
  readonly stdout: string;
  readonly stderr: string;
  readonly seconds: number;
  /** CPU time of the process and of the programs that it has waited for, in seconds. It is 0 on Windows. */
  readonly cpu: number;
}

const children = new Set<ChildProcess>();

/** Kills all processes that are running, and what they have started. */
export function killAll(): void {
  for (const child of children) killGroup(child);
}

/**
 * Runs a command in its own process group. Kills what is left of the group at the end.
 *
 * @param options `timeout`: time after which the process is killed, in ms. `shared`: a folder for temporary files.
 * `signal`: kills the process.
 */
export async function runProcess(
  command: Command,
  { timeout, shared, signal }: {
    readonly timeout: number;
    readonly shared: string;
    readonly signal?: AbortSignal;
  },
): Promise<Ended> {
  const start = performance.now();
  const times = join(shared, `${randomUUID()}.times`);
  const child = startGroup(measured(command, times));
  const text = { output: "", stdout: "", stderr: "" };
  for (const stream of ["stdout", "stderr"] as const) {
    child[stream]!.setEncoding("utf8").on("data", (chunk: string) => {
      text[stream] += chunk;
      text.output += chunk;
    });
  }
  let late = false;
  const timer = setTimeout(() => {
    late = true;
    killGroup(child);
  }, timeout);
  const kill = (): void => killGroup(child);
  if (signal?.aborted) kill();
  signal?.addEventListener("abort", kill);
  child.on("exit", () => {
    clearTimeout(timer);
    signal?.removeEventListener("abort", kill);
    kill();
  });
  // Child processes may keep the output open. `close` is emitted when they are gone, too.
  await new Promise((resolve, reject) => child.on("close", resolve).on("error", reject));
  children.delete(child);

  const { exitCode, signalCode } = child;
  const problem = late
    ? `had not ended after ${timeout / 1000} s, and was killed`
    : exitCode === 0
    ? undefined
    : `ended with ${signalCode === null ? `code ${exitCode}` : `signal ${signalCode}`}`;
  return { ...text, problem, late, seconds: (performance.now() - start) / 1000, cpu: await cpuIn(times) };
}

function startGroup(command: Command): ChildProcess {
  const inherited = Object.entries(process.env).filter(([name]) => !configuresServices(name));
  const child = spawn(command.file, command.args, {
    cwd: ROOT,
    env: { ...Object.fromEntries(inherited), NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1", ...command.env },
    stdio: ["ignore", "pipe", "pipe"],
    // On Windows, this would open a console for each program that the test starts.
    detached: process.platform !== "win32",
  });
  children.add(child);
  return child;
}

/** Lets a shell write the CPU time of a command to a file: `node:child_process` does not report it. */
function measured(command: Command, file: string): Command {
  if (process.platform === "win32") return command;
  const script = '"$@"; code=$?; times >"$0"; exit $code';
  return { file: "/bin/sh", args: ["-c", script, file, command.file, ...command.args], env: command.env };
}

/** Adds up what the shell's `times` has written, such as `0m1.250000s`. */
async function cpuIn(file: string): Promise<number> {
  const text = await readFile(file, "utf8").catch(() => "");
  return text.replaceAll(",", ".").matchAll(/(\d+)m([\d.]+)s/g)
    .reduce((sum, [, minutes, seconds]) => sum + 60 * Number(minutes) + Number(seconds), 0);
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
