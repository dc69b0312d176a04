/**
 * Sends signals to child processes in the same way on every runtime.
 *
 * @module
 */

import type { ChildProcess } from "node:child_process";
import process from "node:process";

/** Sends a signal, unless the process has ended. On Deno, `child.kill` ignores every call after the first. */
export function signalProcess(
  { pid, exitCode, signalCode }: ChildProcess,
  signal: "SIGTERM" | "SIGKILL",
): void {
  if (pid === undefined || exitCode !== null || signalCode !== null) return;
  try {
    process.kill(pid, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}
