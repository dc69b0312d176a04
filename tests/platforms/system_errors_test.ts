/** A real lack of descriptors or of rights gives errors that name the cause, and leaves nothing broken. */
// test: heavy
import assert from "node:assert/strict";
import { chmod, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { currentRuntime, runCommand } from "../../tools/runtimes.ts";
import { spawnProgram } from "../support/processes.ts";
import { NEEDS_POSIX, systemError } from "../support/systems.ts";
import { loadOnce } from "../../runtime/base/util/async.ts";
import { loadPlugin } from "../../runtime/config/plugin_catalog.ts";
import { fileError } from "../../engines/sqlite/client/writer.ts";

async function errorsWithout(what, spare = 0) {
  const cwd = await mkdtemp(join(tmpdir(), "muon-refused-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(cwd, { recursive: true }) };
  await chmod(cwd, 0o777);
  const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/refused.ts", [what, `${spare}`]);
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

test("enough files for a database, but not for its log", { skip: NEEDS_POSIX }, async () => {
  assert.match((await errorsWithout("files", 2)).store, /ulimit -n/);
});

test("a missing right", { skip: NEEDS_POSIX }, async () => {
  const errors = await errorsWithout("rights");
  for (const [name, error] of Object.entries(errors)) assert.match(`${name}: ${error}`, /permission denied/i);
  assert.match(errors.store, /--kv/);
  assert.match(errors.events, /--broker_address/);
  assert.match(errors.registry, /--registry_address/);
});

test("what could not be loaded is loaded at the next use, and then kept", async () => {
  let attempts = 0;
  const load = loadOnce(() => ++attempts === 1 ? Promise.reject(systemError("EMFILE")) : Promise.resolve({}));
  await assert.rejects(loadPlugin(load), /EMFILE.*ulimit -n/);
  assert.equal(await load(), await load());
  assert.equal(attempts, 2);
});

test("a read-only file is an outage of the node, and no fault of the caller", () => {
  assert.equal(
    fileError(new Error("attempt to write a readonly database"), "events.db").status,
    "unavailable",
  );
});
