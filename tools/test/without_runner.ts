/**
 * Gives a test file under a plain `deno test` what the project's runner would: a state directory of its own, none of the
 * variables that configure services, and no servers. `deno.json` cannot name a module to preload, so the helpers of the
 * tests import this module. In any other process, it does nothing.
 *
 * @module
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { configuresServices, ownState } from "./state.ts";

const { env } = process;

if ("Deno" in globalThis && Deno.mainModule.endsWith("_test.ts") && env.MUON_TEST_RUNTIME === undefined) {
  const before = { ...env };
  const home = mkdtempSync(join(tmpdir(), "muon-test-"));
  for (const name of Object.keys(env).filter(configuresServices)) delete env[name];
  Object.assign(env, ownState(home), { MUON_TEST_BARE: String(env.MUON_REQUIRE_BACKENDS === undefined) });
  // Deno runs all files in one process, so they share its variables.
  addEventListener("unload", () => {
    for (const name of Object.keys(env)) if (!(name in before)) delete env[name];
    Object.assign(env, before);
    rmSync(home, { recursive: true, force: true, maxRetries: 3 });
  });
}
