// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { spawnProgram } from "../../../tests/support/processes.ts";
import { binaryOf } from "../../../tools/runtimes.ts";

test("Deno's own KV takes the largest shared commits, and refuses only an oversized write", async () => {
  const args = ["run", "-A", "--no-check", "--unstable-kv", "tests/fixtures/deno_kv_limits.ts"];
  await using program = spawnProgram(binaryOf("deno"), { args });
  assert.equal(await program.exited, 0, program.stderr);
});
