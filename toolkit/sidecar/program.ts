/**
 * Runs the program behind a sidecar.
 *
 * @module
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { constants } from "node:os";
import process from "node:process";
import type { Clock } from "../../plugin.ts";
import { Terminated, wrongUse } from "../cli/command.ts";
import { describeFileError } from "../../runtime/base/system/file_error.ts";
import { askToStop, killProcess, stoppable } from "../process/child_process.ts";

/** A running program. Disposing it requests that the program stop, and kills the program after its stop timeout. */
export interface Program extends AsyncDisposable {
  /**
   * Resolves to the program's exit code. As in a shell, that is 128 plus the signal's number if a signal ended the
   * program.
   */
  readonly exited: Promise<number>;
}

/** Options of {@link startProgram}. */
export interface ProgramOptions {
  /** Environment variables to set in addition to those of this process. */
  readonly env: Readonly<Record<string, string>>;
  /** The file descriptor that receives the program's stdout: 1 for this process's stdout, or 2 for its stderr. */
  readonly output: 1 | 2;
  /** Time between the request to stop and the kill, in ms. */
  readonly stopTimeout: number;
  /** The clock that measures the stop timeout. */
  readonly clock: Clock;
  /** The command's abort signal. Its reason distinguishes Ctrl-C from SIGTERM. */
  readonly signal: AbortSignal;
}

/**
 * Starts a program.
 *
 * @param command The program's name, followed by its arguments.
 * @throws {CommandError} If the program cannot be started.
 */
export async function startProgram(
  command: readonly string[],
  { env, output, stopTimeout, clock, signal }: ProgramOptions,
): Promise<Program> {
  const [file = "", ...args] = command;
  const child = stoppable((variables) =>
    spawn(file, args, { env: { ...process.env, ...env, ...variables }, stdio: ["ignore", output, 2] })
  );
  const kill = () => killProcess(child);
  const exitCodePromise = new Promise<number>((resolve) => {
    child.once("exit", (code, signal) => resolve(code ?? 128 + constants.signals[signal!]));
  });
  await once(child, "spawn").catch((error: NodeJS.ErrnoException) => {
    const reason = error.code === "ENOENT" ? "there is no such program" : describeFileError(error);
    const hint = process.platform === "win32" ? ". A script such as npm needs cmd /c before its name" : "";
    throw wrongUse(`Cannot start ${file}: ${reason}`, `check the command after --${hint}`);
  });
  // Kill the program if this process exits first, as it does at once on a second Ctrl-C.
  process.on("exit", kill);
  return {
    exited: exitCodePromise,
    async [Symbol.asyncDispose]() {
      askToStop(child, { afterCtrlC: signal.aborted && !(signal.reason instanceof Terminated) });
      const timer = clock.after(stopTimeout, kill);
      await exitCodePromise;
      timer.cancel();
      process.off("exit", kill);
    },
  };
}

/** Returns a TCP port that is free now. */
export async function freePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await new Promise((resolve) => server.close(resolve));
  return port;
}
