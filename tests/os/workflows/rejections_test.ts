/** Unhandled rejections need a process without a test runner. */
// test: installs
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { RUNTIMES } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";

const PROGRAM = "tests/os/workflows/rejections.ts";

for (const runtime of RUNTIMES) {
  test(
    `${runtime}: a helper that fails before it is awaited does not end the process`,
    async () => {
      await using node = spawnOn(runtime, PROGRAM);
      assert.equal(await node.exited, 0, node.stderr);
      assert.equal(node.stdout, "MuonError,SyntaxError\nlisteners: 0\n");
      assert.match(node.stderr, /rejected before it was awaited/);
      assert.doesNotMatch(node.stderr, /Warning/);
    },
  );

  test(`${runtime}: a rejection of other code is not hidden`, async () => {
    await using node = spawnOn(runtime, PROGRAM, { args: ["foreign"] });
    assert.equal(await node.exited, runtime === "bun" ? 0 : 1);
    assert.match(node.stderr, /foreign/);
  });
}
