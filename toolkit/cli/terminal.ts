/**
 * The standard streams: a terminal, pipes, files or none.
 *
 * @module
 */

import { writeSync } from "node:fs";
import process from "node:process";
import { isatty } from "node:tty";
import { type Io, Terminated } from "./command.ts";

/** How long a command has to end after Ctrl-C, in ms. */
const PATIENCE = 2_000;
/** How long to wait until a full pipe is tried again, in ms. */
const RETRY = 5;

/**
 * Stdin, stdout and stderr of this process, and Ctrl-C.
 *
 * The first Ctrl-C aborts `signal`; the second ends the process. `replaced` aborts `signal` too, and leaves Ctrl-C to others.
 */
export function terminal(replaced?: AbortSignal): Io {
  const { env } = process;
  const isTerminal = isatty(1);
  const interrupt = new AbortController();
  let patience = PATIENCE;
  const onSignal = (reason: Error) => {
    if (interrupt.signal.aborted) process.exit(130);
    interrupt.abort(reason);
    setTimeout(() => process.exit(130), patience).unref();
  };
  const onInterrupt = (): void => onSignal(new Error("interrupted"));
  const onTerminate = (): void => onSignal(new Terminated("interrupted"));
  process.on("SIGINT", onInterrupt).on("SIGTERM", onTerminate);
  replaced?.addEventListener("abort", () => {
    process.off("SIGINT", onInterrupt).off("SIGTERM", onTerminate);
    interrupt.abort(replaced.reason);
  });
  return {
    out: (text) => write(1, text),
    err: (text) => write(2, text),
    json: false,
    terminal: isTerminal,
    width: isTerminal ? Number(env.COLUMNS) || process.stdout.columns || 80 : Infinity,
    colour: isTerminal && !env.NO_COLOR && env.TERM !== "dumb",
    signal: interrupt.signal,
    endWithin: (time) => void (patience = time),
    input: () => process.stdin,
  };
}

/** Writes all of a text before it returns: a slow reader makes a stream wait, and loses nothing. */
function write(fd: 1 | 2, text: string): void {
  let rest: Uint8Array = Buffer.from(text);
  while (rest.length > 0) {
    try {
      rest = rest.subarray(writeSync(fd, rest));
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === "EAGAIN") {
        // Another process has made the pipe non-blocking.
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY);
        continue;
      }
      // Nobody reads stderr: the answer is wanted all the same.
      if (fd === 2) return;
      // The reader has what it wanted, as in `muon list | head -1`.
      if (code === "EPIPE") process.exit(0);
      throw error;
    }
  }
}
