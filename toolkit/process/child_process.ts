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
import { STOP_FILE } from "../../runtime/system/stop_file.ts";
import { hasCode } from "../../runtime/system/system_error.ts";

const stopFiles = new WeakMap<ChildProcess, string>();

/**
 * Starts a process that {@link askToStop} can reach.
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
  // A file that stays in the temporary directory does no harm.
  child.once("exit", () => rm(file, () => {}));
  return child;
}

/**
 * Asks a process to stop: with SIGTERM, or on Windows as `runtime/system/stop_file.ts` describes. On every system, a
 * process that does not listen for the request ends at once.
 *
 * @param options `afterCtrlC`: the console has sent Ctrl-C to the child, too, so on Windows the child is not killed.
 */
export function askToStop(
  child: ChildProcess,
  { afterCtrlC = false }: { readonly afterCtrlC?: boolean } = {},
): void {
  const file = stopFiles.get(child);
  if (file === undefined) return send(child, "SIGTERM");
  try {
    // "r+" fails unless the child has created the file.
    writeFileSync(file, "stop\n", { flag: "r+" });
  } catch {
    if (!afterCtrlC) killProcess(child);
  }
}

/** Ends a process at once, unless it has ended. */
export function killProcess(child: ChildProcess): void {
  if (process.platform === "win32" && isRunning(child)) {
    // Windows has no `exec`, so behind a launcher such as `cmd /c`, the program is a further process.
    const taskkill = join(process.env.SystemRoot ?? "C:\\Windows", "System32", "taskkill.exe");
    const args = ["/pid", String(child.pid), "/t", "/f"];
    if (spawnSync(taskkill, args, { stdio: "ignore", windowsHide: true }).status === 0) return;
  }
  send(child, "SIGKILL");
}

/** On Deno, `child.kill` ignores every call after the first. */
function send(child: ChildProcess, signal: "SIGTERM" | "SIGKILL"): void {
  try {
    if (isRunning(child)) process.kill(child.pid!, signal);
  } catch (error) {
    if (!hasCode(error, ["ESRCH"])) throw error;
  }
}

function isRunning({ pid, exitCode, signalCode }: ChildProcess): boolean {
  return pid !== undefined && exitCode === null && signalCode === null;
}
