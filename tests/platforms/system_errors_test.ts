/** A real lack of descriptors or of rights gives errors that name the cause, and leaves nothing broken. */
import assert from "node:assert/strict";
import { chmod, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { currentRuntime, runCommand } from "../../tools/runtimes.ts";
import { spawnProgram } from "../processes.ts";
import { NEEDS_POSIX } from "../support/systems.ts";

async function errorsWithout(what) {
  const cwd = await mkdtemp(join(tmpdir(), "muon-refused-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(cwd, { recursive: true }) };
  await chmod(cwd, 0o777);
  const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/refused.ts", [what]);
  await using program = spawnProgram("sh", {
    args: ["-c", 'ulimit -n 1000; exec "$0" "$@"', file, ...args],
    env,
    cwd,
  });
  assert.equal(await program.exited, 0, program.stderr);
  const { during, afterwards } = JSON.parse(program.stdout);
  assert.deepEqual(Object.values(afterwards).filter(Boolean), []);
  return during;
}

test("too many open files", { skip: NEEDS_POSIX }, async () => {
  const { page, ...others } = await errorsWithout("files");
  assert.match(page, /too many open files/i);
  for (const [name, error] of Object.entries(others)) assert.match(`${name}: ${error}`, /ulimit -n/);
});

test("a missing right", { skip: NEEDS_POSIX }, async () => {
  const errors = await errorsWithout("rights");
  for (const [name, error] of Object.entries(errors)) assert.match(`${name}: ${error}`, /permission denied/i);
  assert.match(errors.store, /--kv/);
  assert.match(errors.events, /--broker_address/);
  assert.match(errors.registry, /--registry_address/);
});
