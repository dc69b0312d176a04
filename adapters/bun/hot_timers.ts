/**
 * Lets a signal end a process under `bun --hot` after a file with an error was saved. Bun then runs no timers until the
 * error is fixed. Even after that, Bun neither emits `beforeExit` nor wakes up for background timers.
 *
 * @module
 */

import process from "node:process";

/**
 * A worker that replies to each message after 100 ms. A message from a worker is the only thing that wakes Bun's idle
 * event loop without keeping the process alive.
 */
const ECHO_WORKER_URL = "data:text/javascript,self.onmessage = () => setTimeout(() => postMessage(0), 100)";
/** After this many wake-ups in a row in which no timer has run, the shutdown counts as stuck. */
const MAX_WAKEUPS_WITHOUT_TIMER = 10;

let echoWorker: Worker & { unref?(): void } | undefined;

/**
 * Keeps background timers running, by waking the event loop regularly. If no timer runs at all, exits the process as a
 * second stop signal would.
 */
export function driveTimers(): void {
  if (echoWorker !== undefined) return;
  let wakeupsWithoutTimer = 0;
  echoWorker = new Worker(ECHO_WORKER_URL);
  echoWorker.onmessage = () => {
    if (++wakeupsWithoutTimer === MAX_WAKEUPS_WITHOUT_TIMER) process.exit(130);
    setTimeout(() => wakeupsWithoutTimer = 0);
    echoWorker!.postMessage(0);
  };
  echoWorker.postMessage(0);
  echoWorker.unref?.();
}
