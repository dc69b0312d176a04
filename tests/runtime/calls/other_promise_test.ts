import assert from "node:assert/strict";
import { test } from "node:test";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";

test("async schemas check inputs where zone.js has replaced the global Promise", async () => {
  await using program = spawnOn(currentRuntime(), "tests/fixtures/other_promise.ts");
  const [line] = await program.ready(/^\[.*\]$/m);
  assert.deepEqual(JSON.parse(line), [
    "false",
    ...["ws", "http", "mucp"].flatMap((transport) => [
      `${transport} free: free`,
      `${transport} taken: invalid_argument`,
    ]),
    "health: 200",
  ]);
});
