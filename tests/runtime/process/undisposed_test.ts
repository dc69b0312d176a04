/** A program that never disposes its mesh ends when it has nothing more to do, and not before. */
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { createService, type Service, SILENT } from "../../../mod.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";

describe("a program that calls", () => {
  let directory: string;
  let service: Service;

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), "muon-undisposed-"));
    service = createService({ name: "listener", registryAddress: directory, log: SILENT }).handle({
      name: "greeter",
      version: "1.0.0",
      handler: "Greeter",
      metadata: {},
      forward: [],
      endpoints: [
        { name: "Greeter.Slow", member: "slow", kind: "unary", idempotent: true },
        { name: "Greeter.Count", member: "count", kind: "server", idempotent: true },
      ],
      subscriptions: [],
    }, {
      async slow() {
        await sleep(300);
        return "slow";
      },
      async *count() {
        yield 1;
        await sleep(300);
        yield 2;
      },
    }).subscribe("said", () => {}, { everyNode: true });
    await service.start();
  });
  after(async () => {
    await service.stop();
    await rm(directory, { recursive: true, force: true });
  });

  const run = (...args: string[]) =>
    spawnOn(currentRuntime(), "tests/fixtures/undisposed.ts", {
      args,
      env: { MUON_REGISTRY_ADDRESS: directory },
    });

  test("ends by itself when its calls are done", async () => {
    await using program = run();
    assert.equal(await program.exited, 0, program.stderr);
    assert.equal(program.stdout, "slow\n1\n2\nslow\n1\n");
  });

  test("can dispose its mesh when the connection has long been idle", async () => {
    await using program = run("dispose");
    assert.equal(await program.exited, 0, program.stderr);
    assert.match(program.stdout, /\ndisposed\n$/);
  });
});
