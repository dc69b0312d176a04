/**
 * Turns a parent's request to stop into SIGTERM. `runtime/system/stop_file.ts` describes the request.
 *
 * @module
 */

import process from "node:process";
import { messageOf } from "../../runtime/model/errors.ts";
import type { Platform } from "../../runtime/system/platform.ts";
import { STOP_FILE } from "../../runtime/system/stop_file.ts";
import { warningLine } from "./output_writer.ts";

/** Time between two looks at the file, in ms. */
const INTERVAL = 50;
/** The exit code with which a shell reports SIGTERM. */
const TERMINATED = 143;

/** Returns the event of `process` that stands for SIGTERM. On Windows, Deno drops all listeners of that signal. */
export function terminationEvent(): string {
  return process.platform === "win32" && "Deno" in globalThis ? "muon:SIGTERM" : "SIGTERM";
}

/** Waits for the request in the background, if the parent has named a file. */
export function acceptStopRequest(
  { env, writeError, isTerminal }: Pick<Platform, "env" | "writeError" | "isTerminal">,
): void {
  const file = env(STOP_FILE);
  if (!file) return;
  // Like a signal, the request is not meant for the children of this process.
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
  const look = (): void =>
    stat(file, (error, found) => {
      if (error || found.size === 0) setTimeout(look, INTERVAL).unref();
      else if (!process.emit(terminationEvent() as "SIGTERM", "SIGTERM")) process.exit(TERMINATED);
    });
  look();
}
