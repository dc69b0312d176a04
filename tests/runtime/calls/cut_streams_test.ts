/** A stop fails the loops over endless streams. Their unhandled rejections need a process without a test runner. */
// test: heavy
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { RUNTIMES } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";

const PROGRAM = "tests/runtime/calls/cut_streams.ts";

for (const runtime of RUNTIMES) {
  test(`${runtime}: a background loop without a catch neither cuts a stop short nor changes the exit code`, async () => {
    await using node = spawnOn(runtime, PROGRAM);
    assert.equal(await node.exited, 0, node.stderr);
    assert.equal(node.stdout, "afterStop\nafterStop\ndone\n");
    assert.doesNotMatch(node.stderr, /unavailable|Warning/);
  });

  test(`${runtime}: another unhandled rejection still fails the process, also beside a second copy of muon`, async () => {
    await using node = spawnOn(runtime, PROGRAM, { args: ["foreign", "copy"] });
    assert.equal(await node.exited, 1);
    // Bun ends the process only after the top level of the program.
    if (runtime !== "bun") assert.equal(node.stdout, "afterStop\n");
    assert.match(node.stderr, /error: foreign/i);
  });
}

// On Bun, such a listener does not get unhandled rejections.
for (const runtime of RUNTIMES.filter((name) => name !== "bun")) {
  test(`${runtime}: a listener for uncaught errors gets what it would get without the loops`, async () => {
    await using node = spawnOn(runtime, PROGRAM, { args: ["foreign", "survives"] });
    assert.equal(await node.exited, 0, node.stderr);
    assert.equal(node.stdout, "afterStop\nuncaught: foreign\n".repeat(2) + "done\n");
  });
}
