// test: posix
import assert from "node:assert/strict";
import { test } from "node:test";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";

test("a caller that is busy while a node stops learns that it may retry its calls", async () => {
  await using service = spawnOn(currentRuntime(), "examples/greeter/main.ts", {
    env: { MUON_REGISTRY: "memory" },
  });
  const [address] = await service.ready(/127\.0\.0\.1:\d+/);
  // Deno and Node drop unread messages when a write fails. Bun does not.
  await using caller = spawnOn("deno", "tests/fixtures/busy_caller.ts", {
    args: [address, String(service.pid)],
  });
  await caller.exited;
  assert.equal(caller.stdout, "safe\n", caller.stdout + caller.stderr);
});
