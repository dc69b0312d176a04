// test: every runtime
// test: heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";

test("a program ends before the second attempt of a connect that no call waits for", async () => {
  const accepted = [];
  const hung = createServer((socket) => accepted.push(socket.on("error", () => {}))).listen(0, "127.0.0.1");
  try {
    await once(hung, "listening");
    const args = [`127.0.0.1:${hung.address().port}`];
    await using caller = spawnOn(currentRuntime(), "tests/fixtures/impatient_caller.ts", { args });
    assert.deepEqual([await caller.exited, caller.stdout], [0, "deadline_exceeded\n"], caller.stderr);
    assert.ok(accepted.length <= 1);
  } finally {
    for (const socket of accepted) socket.destroy();
    hung.close();
  }
});
