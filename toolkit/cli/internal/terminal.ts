/**
 * Connects a command to the process's standard streams, which may be a terminal, pipes, files or closed.
 *
 * @module
 */

import { writeSync } from "node:fs";
import process from "node:process";
import { isatty } from "node:tty";
import { type Io, Terminated } from "../command.ts";

/** How long a command may take to end after Ctrl-C, in ms. */
const DEFAULT_EXIT_TIMEOUT = 2_000;
/** How long to wait before a write to a full pipe is retried, in ms. */
const RETRY_DELAY = 5;

/**
 * Returns an `Io` for the stdin, stdout and stderr of this process, and handles Ctrl-C.
 *
 * The first Ctrl-C aborts `signal`; the second ends the process. Aborting `replacedSignal` also aborts `signal`, and removes
 * the signal handlers, so that other code can handle Ctrl-C.
 */
export function createTerminalIo(replacedSignal?: AbortSignal): Io {
  const { env } = process;
  const isTerminal = isatty(1);
  const interruptController = new AbortController();
  let exitTimeout = DEFAULT_EXIT_TIMEOUT;
  const onSignal = (reason: Error) => {
    if (interruptController.signal.aborted) process.exit(130);
    interruptController.abort(reason);
    setTimeout(() => process.exit(130), exitTimeout).unref();
  };
  const onInterrupt = (): void => onSignal(new Error("interrupted"));
  const onTerminate = (): void => onSignal(new Terminated("interrupted"));
  process.on("SIGINT", onInterrupt).on("SIGTERM", onTerminate);
  replacedSignal?.addEventListener("abort", () => {
    process.off("SIGINT", onInterrupt).off("SIGTERM", onTerminate);
    interruptController.abort(replacedSignal.reason);
  });
  return {
    out: (text) => writeAllSync(1, text),
    err: (text) => writeAllSync(2, text),
    json: false,
    terminal: isTerminal,
    width: isTerminal ? Number(env.COLUMNS) || process.stdout.columns || 80 : Infinity,
    colour: isTerminal && !env.NO_COLOR && env.TERM !== "dumb",
    signal: interruptController.signal,
    setExitTimeout: (timeoutMs) => void (exitTimeout = timeoutMs),
    input: () => process.stdin,
  };
}

/** Writes a whole text synchronously. A slow reader therefore makes the command wait, and no output is lost. */
function writeAllSync(fd: 1 | 2, text: string): void {
  let remainingBytes: Uint8Array = Buffer.from(text);
  while (remainingBytes.length > 0) {
    try {
      remainingBytes = remainingBytes.subarray(writeSync(fd, remainingBytes));
    } catch (error) {
      const { code: errorCode } = error as NodeJS.ErrnoException;
      if (errorCode === "EAGAIN") {
        // Wait and retry: the pipe is full, and another process has made it non-blocking.
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_DELAY);
        continue;
      }
      // Ignore errors on stderr, because the command's result is still wanted if nobody reads stderr.
      if (fd === 2) return;
      // Exit successfully if the reader has closed the pipe: it has all that it wanted, as in `muon list | head -1`.
      if (errorCode === "EPIPE") process.exit(0);
      throw error;
    }
  }
}
