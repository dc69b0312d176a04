/**
 * tools/test/main.ts loads this module before each test file on Deno. Deno's `node:test` ignores two kinds of errors and
 * lets the file pass: those that the file's own code throws once it has a test, and those thrown by a timer or a
 * listener. Bun and Node fail on them. This module writes them to the file that `MUON_TEST_UNCAUGHT` names.
 *
 * @module
 */

import { appendFileSync } from "node:fs";
import process from "node:process";

const path = process.env.MUON_TEST_UNCAUGHT;
let loading = true;

globalThis.addEventListener("load", () => loading = false);
globalThis.addEventListener("error", (event) => {
  // A test with its own listener expects such errors.
  if (process.listenerCount("uncaughtException") === 0) note((event as ErrorEvent).error);
});
globalThis.addEventListener("unhandledrejection", (event) => {
  // Once the tests run, an unhandled rejection fails the current test.
  if (loading) note((event as PromiseRejectionEvent).reason);
});

function note(error: unknown): void {
  const text = error instanceof Error ? error.stack ?? String(error) : String(error);
  if (path !== undefined) appendFileSync(path, `${text}\n`);
}
