/**
 * Stops child processes in the same way on every runtime and system.
 *
 * @module
 */

import { type ChildProcess, spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { rm, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { STOP_FILE } from "../../runtime/base/system/stop_file.ts";
import { hasCode } from "../../runtime/base/system/system_error.ts";

const stopFiles = new WeakMap<ChildProcess, string>();

/**
 * Starts a child process in such a way that {@link askToStop} can stop it gracefully.
 *
 * @param spawn Starts the process, and adds `variables` to its environment.
 */
export function stoppable<Child extends ChildProcess>(
  spawn: (variables: Readonly<Record<string, string>>) => Child,
): Child {
  if (process.platform !== "win32") return spawn({});
  const file = join(tmpdir(), `muon-stop-${randomUUID()}`);
  const child = spawn({ [STOP_FILE]: file });
  stopFiles.set(child, file);
  // Ignore errors, because a file that is left in the temporary directory does no harm.
  child.once("exit", () => rm(file, () => {}));
  return child;
}

/**
 * Requests that a process stop: with SIGTERM, or on Windows through the stop file that `runtime/base/system/stop_file.ts`
 * describes. On every system, a process that does not listen for the request ends at once.
 *
 * @param options `afterCtrlC` means that the console has already sent Ctrl-C to the child, so on Windows the child is
 *   not killed.
 */
export function askToStop(
  child: ChildProcess,
  { afterCtrlC = false }: { readonly afterCtrlC?: boolean } = {},
): void {
  const file = stopFiles.get(child);
  if (file === undefined) return sendSignal(child, "SIGTERM");
  try {
    // Write only if the child listens: the flag "r+" fails unless the child has created the file.
    writeFileSync(file, "stop\n", { flag: "r+" });
  } catch {
    if (!afterCtrlC) killProcess(child);
  }
}

/** Kills a process at once, unless it has already exited. */
export function killProcess(child: ChildProcess): void {
  if (process.platform === "win32" && isRunning(child)) {
    // Kill the whole process tree. Windows has no `exec`, so a program that is started by a launcher such as `cmd /c`
    // is a separate process.
    const taskkillPath = join(process.env.SystemRoot ?? "C:\\Windows", "System32", "taskkill.exe");
    const args = ["/pid", String(child.pid), "/t", "/f"];
    if (spawnSync(taskkillPath, args, { stdio: "ignore", windowsHide: true }).status === 0) return;
  }
  sendSignal(child, "SIGKILL");
}

/**
 * Sends a signal to a child that is still running. Uses `process.kill`, because on Deno `child.kill` ignores every call
 * after the first.
 */
function sendSignal(child: ChildProcess, signal: "SIGTERM" | "SIGKILL"): void {
  try {
    if (isRunning(child)) process.kill(child.pid!, signal);
  } catch (error) {
    if (!hasCode(error, ["ESRCH"])) throw error;
  }
}

function isRunning({ pid, exitCode, signalCode }: ChildProcess): boolean {
  return pid !== undefined && exitCode === null && signalCode === null;
}
