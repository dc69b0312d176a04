/**
 * Lets a signal end a process under `bun --hot` after a save with an error. Bun then runs no timers until the next good save, and
 * afterwards neither emits `beforeExit` nor wakes for background timers.
 *
 * @module
 */

import process from "node:process";

/** Only the message of a thread wakes Bun's idle event loop without keeping the process alive. */
const ECHO = "data:text/javascript,self.onmessage = () => setTimeout(() => postMessage(0), 100)";
/** The number of wakes without a timer after which a stop cannot finish. */
const STUCK = 10;

let echo: Worker & { unref?(): void } | undefined;

/** Keeps background timers running from now on. If no timer runs at all, ends the process as a second signal would. */
export function driveTimers(): void {
  if (echo !== undefined) return;
  let wakes = 0;
  echo = new Worker(ECHO);
  echo.onmessage = () => {
    if (++wakes === STUCK) process.exit(130);
    setTimeout(() => wakes = 0);
    echo!.postMessage(0);
  };
  echo.postMessage(0);
  echo.unref?.();
}
