/** A service goes on when its log cannot be written. */
// test: posix
// test: heavy
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { connect, SILENT } from "../../../mod.ts";
import { currentRuntime, ROOT, runCommand } from "../../../tools/runtimes.ts";
import { spawnProgram } from "../../support/processes.ts";

let directory: string;
before(async () => {
  directory = await mkdtemp(join(tmpdir(), "muon-output-"));
});
after(() => rm(directory, { recursive: true, force: true }));

/** Starts the fixture by a shell script. */
function talker(script: string) {
  const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/talker.ts");
  return spawnProgram("/bin/sh", {
    args: ["-c", script, file, ...args],
    env: { ...env, MICRO_REGISTRY_ADDRESS: join(directory, "registry"), PIPE: join(directory, "pipe") },
  });
}

/** Starts the fixture, whose output the test can stop reading. */
function readable(...flags: string[]) {
  const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/talker.ts", flags);
  const child = spawn(file, args, {
    cwd: ROOT,
    // If the tests run under `nohup`, an inherited `_` would make the service ignore SIGHUP.
    env: { ...process.env, ...env, _: file, MICRO_REGISTRY_ADDRESS: join(directory, "registry") },
  });
  return { child, exited: once(child, "close").then(([code]) => code as number | null) };
}

const client = () =>
  connect({ registryAddress: join(directory, "registry"), log: SILENT, policy: { timeout: 20_000 } });

describe("a service", () => {
  test("a service answers calls while its log pipe is full", async () => {
    // A pipe that the service alone has open: nobody reads what is in it.
    await using service = talker('mkfifo "$PIPE"; exec "$0" "$@" 2<>"$PIPE"');
    await service.ready(/ready/);
    await using mesh = await client();
    await mesh.call("talker", "Talker.Log", 300);
    await mesh.call("talker", "Talker.Log", 1);
    assert.equal(await service.stop("SIGTERM"), 0);
  });

  test("goes on when the disk that has its log is full", { skip: process.platform !== "linux" }, async () => {
    await using service = talker('exec "$0" "$@" 2>/dev/full');
    await service.ready(/ready/);
    await using mesh = await client();
    await mesh.call("talker", "Talker.Log", 100);
    assert.equal(await service.stop("SIGTERM"), 0);
  });

  test("started by nohup does not stop when the terminal closes", async () => {
    await using service = talker('exec nohup env _=/usr/bin/nohup "$0" "$@"');
    await service.ready(/ready/);
    await using mesh = await client();
    service.signal("SIGHUP");
    await mesh.call("talker", "Talker.Log", 1);
    assert.equal(await service.stop("SIGTERM"), 0);
  });

  // Behind the others: after `destroy` Deno may close a pipe of the next child.
  test("goes on when the readers of its log and its output are gone, and stops when the terminal closes", async () => {
    const { child, exited } = readable();
    await once(child.stdout, "data");
    await using mesh = await client();
    child.stdout.destroy();
    child.stderr.destroy();
    for (let i = 0; i < 3; i++) {
      await mesh.call("talker", "Talker.Log", 2);
      await mesh.call("talker", "Talker.Print");
    }
    process.kill(child.pid!, "SIGHUP");
    assert.equal(await exited, 0);
    assert.deepEqual(await mesh.registry.getService("talker"), [], "the record is removed");
  });
});

test("--help ends with 0 when its reader has seen enough", async () => {
  const { child, exited } = readable("--help");
  child.stdout.destroy();
  let said = "";
  child.stderr.on("data", (chunk) => said += chunk);
  assert.equal(await exited, 0);
  assert.equal(said, "");
});
