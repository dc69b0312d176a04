/**
 * Turns a parent's request to stop into SIGTERM. `runtime/base/system/stop_file.ts` describes the request.
 *
 * @module
 */

import process from "node:process";
import { messageOf } from "../../runtime/base/model/errors.ts";
import type { Platform } from "../../runtime/base/system/platform.ts";
import { STOP_FILE } from "../../runtime/base/system/stop_file.ts";
import { warningLine } from "./output_writer.ts";

/** The interval at which the stop file is polled, in ms. */
const POLL_INTERVAL = 50;
/** The exit code with which a shell reports SIGTERM. */
const SIGTERM_EXIT_CODE = 143;

/**
 * Returns the name of the `process` event to listen to for SIGTERM. Deno on Windows drops all listeners of the real
 * signal, so muon uses an event of its own there.
 */
export function terminationEvent(): string {
  return process.platform === "win32" && "Deno" in globalThis ? "muon:SIGTERM" : "SIGTERM";
}

/**
 * If the parent process has named a stop file, polls that file in the background, and emits SIGTERM once the file has
 * content.
 */
export function acceptStopRequest(
  { env, writeError, isTerminal }: Pick<Platform, "env" | "writeError" | "isTerminal">,
): void {
  const file = env(STOP_FILE);
  if (!file) return;
  // Remove the variable so that child processes do not inherit it: like a signal, the stop request is only for this
  // process.
  delete process.env[STOP_FILE];
  const { appendFileSync, stat } = process.getBuiltinModule("node:fs");
  try {
    appendFileSync(file, "");
  } catch (error) {
    const message =
      `the parent cannot ask this process to stop, as the file of ${STOP_FILE} cannot be written`;
    return writeError(warningLine(message, { error: messageOf(error) }, !isTerminal));
  }
  const { setTimeout } = process.getBuiltinModule("node:timers");
  const pollStopFile = (): void =>
    stat(file, (error, stats) => {
      if (error || stats.size === 0) setTimeout(pollStopFile, POLL_INTERVAL).unref();
      else if (!process.emit(terminationEvent() as "SIGTERM", "SIGTERM")) process.exit(SIGTERM_EXIT_CODE);
    });
  pollStopFile();
}
