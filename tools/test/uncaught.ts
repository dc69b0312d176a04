/**
 * Writes the errors that nobody has caught to the file that `MUON_TEST_UNCAUGHT` names, where they fail the test file.
 *
 * Deno loads this module before each test file. Its `node:test` ignores some errors and lets the file pass: those that
 * the file's own code throws once it has a test, those of a timer or a listener, and a rejection at the end of a test.
 *
 * @module
 */

import { appendFileSync } from "node:fs";
import process from "node:process";

// A test with its own listener expects such errors.
if ("Deno" in globalThis) {
  globalThis.addEventListener("error", (event) => {
    if (process.listenerCount("uncaughtException") === 0) noteUncaught((event as ErrorEvent).error);
  });
  globalThis.addEventListener("unhandledrejection", (event) => {
    if (process.listenerCount("unhandledRejection") === 0) {
      noteUncaught((event as PromiseRejectionEvent).reason);
    }
  });
}

/** Fails the test file that is running. */
export function noteUncaught(error: unknown): void {
  const path = process.env.MUON_TEST_UNCAUGHT;
  const text = error instanceof Error ? error.stack ?? String(error) : String(error);
  if (path !== undefined) appendFileSync(path, `${text}\n`);
}
