/**
 * Runs a user's test with Deno's sanitizers.
 *
 * @module
 */

import assert from "node:assert/strict";
import { join } from "node:path";
import { binaryOf, ROOT } from "../../tools/runtimes.ts";
import { spawnProgram } from "./processes.ts";

const FLAGS = [
  "-A",
  "--no-check",
  "--unstable-kv",
  "--sanitize-ops",
  "--sanitize-resources",
  "--trace-leaks",
];

/** Runs `tests/fixtures/sanitized.ts` with the options of each case. */
export async function passesSanitizers(
  cases: Readonly<Record<string, object>>,
  spawn: typeof spawnProgram = spawnProgram,
): Promise<void> {
  const args = ["test", ...FLAGS, join(ROOT, "tests/fixtures/sanitized.ts"), "--", JSON.stringify(cases)];
  await using deno = spawn(binaryOf("deno"), { args, env: { NO_COLOR: "1" } });
  assert.equal(await deno.exited, 0, deno.stdout + deno.stderr);
  assert.match(deno.stdout, new RegExp(` ${Object.keys(cases).length} passed`));
}
