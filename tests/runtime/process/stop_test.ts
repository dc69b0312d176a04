/** How a process ends: what flags and signals do to a real one, on this runtime. */
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, before, test } from "node:test";
import { connect, SILENT } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { spawnOn, type SpawnOptions, spawnProgram } from "../../support/processes.ts";
import { NEEDS_POSIX } from "../../support/systems.ts";

let directory: string;
before(async () => {
  directory = await mkdtemp(join(tmpdir(), "muon-stop-"));
});
after(() => rm(directory, { recursive: true, force: true }));

const start = (options: SpawnOptions = {}) =>
  spawnOn(currentRuntime(), "tests/fixtures/stubborn.ts", {
    env: { MICRO_REGISTRY_ADDRESS: directory },
    ...options,
  });

test("a second signal ends the process at once, while a call hangs", { skip: NEEDS_POSIX }, async () => {
  await using service = start();
  await service.ready(/muon: stubborn/);
  await using mesh = await connect({ registryAddress: directory, log: SILENT });
  const call = mesh.call("stubborn", "Stubborn.Hang", undefined, { timeout: 60_000, retries: 0 });
  const failed = assert.rejects(Promise.resolve(call), { status: "unavailable" });
  await service.ready(/hanging/);
  service.signal("SIGTERM");
  await until(async () => (await mesh.registry.getService("stubborn")).length === 0);
  // It is stopping: the record is gone, and the call still hangs. Signals within half a second count as one.
  let ended = false;
  service.exited.finally(() => ended = true);
  while (!ended) {
    service.signal("SIGTERM");
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  assert.equal(await service.exited, 130);
  await failed;
});

test("a process ends with the program's exit code even if a handler never ends", async () => {
  for (const [CODE, code] of [["0", 0], ["3", 3]] as const) {
    await using service = start({
      args: ["--stop_timeout=100ms"],
      env: { MICRO_REGISTRY_ADDRESS: directory, CODE },
    });
    await service.ready(/muon: stubborn/);
    await using mesh = await connect({ registryAddress: directory, log: SILENT });
    const call = mesh.call("stubborn", "Stubborn.Hang", undefined, { timeout: 60_000, retries: 0 });
    const failed = assert.rejects(Promise.resolve(call), { status: "unavailable" });
    await service.ready(/hanging/);
    assert.equal(await service.stop("SIGTERM"), code);
    await failed;
    assert.match(service.stderr, /stopped before everything was finished/);
    assert.match(service.stderr, /something keeps the process alive; it is ended/);
  }
});

test("--help is on stdout and ends with 0, a wrong flag on stderr and with 2", async () => {
  await using help = start({ args: ["--help"] });
  assert.equal(await help.exited, 0);
  assert.match(help.stdout, /^Flags of muon[^]*--server_name TEXT[^]*--help, -h/);
  await using wrong = start({ args: ["--registy=memory"] });
  assert.equal(await wrong.exited, 2);
  assert.match(wrong.stderr, /^Unknown flag --registy; did you mean "--registry"\?/);
  assert.equal(wrong.stdout, "");
});

test("all lines are JSON, without a banner, if stderr is not a terminal", async () => {
  await using service = start({
    args: ["--log-level", "debug"],
    env: { MICRO_REGISTRY_ADDRESS: directory, MICRO_LOG_FORMAT: "" },
  });
  await service.ready(/"started"/);
  assert.equal(await service.stop("SIGTERM"), 0);
  const lines = service.stderr.trim().split("\n").map((line) => JSON.parse(line));
  assert.deepEqual(lines.find(({ message }) => message === "started").services, ["stubborn latest"]);
  assert.equal(lines.at(-1).message, "stopped");
  assert.ok(lines.every(({ time }) => /^\d{4}-.*Z$/.test(time)));
});

const onBun = currentRuntime() === "bun" ? test : () => {};

onBun("Ctrl-C ends a service under bun --watch, too", { skip: NEEDS_POSIX }, async () => {
  await using service = spawnProgram(process.execPath, {
    args: ["--watch", "tests/fixtures/stubborn.ts"],
    env: { MICRO_REGISTRY_ADDRESS: directory },
  });
  await service.ready(/muon: stubborn/);
  assert.equal(await service.stop("SIGINT"), 0);
});

test("a cluster's worker stops its service when the primary disconnects it", async () => {
  await using primary = spawnOn(currentRuntime(), "tests/fixtures/clustered.ts");
  await primary.ready(/worker ended with 0/);
  assert.match(primary.stdout, /service stopped/);
});
