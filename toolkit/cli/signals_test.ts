/** The exit codes of commands that a signal ends. */
// test: once
// test: posix
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { currentRuntime } from "../../tools/runtimes.ts";

for (
  const [line, signal, code] of [
    ["api --api_address=127.0.0.1:0", "SIGTERM", 0],
    ["api --api_address=127.0.0.1:0", "SIGINT", 130],
    ["web --web_address=127.0.0.1:0", "SIGTERM", 0],
    ["sidecar --sidecar_address=127.0.0.1:0", "SIGTERM", 0],
    ["os", "SIGTERM", 0],
    ["health --watch --json", "SIGTERM", 130],
  ]
) {
  test(`muon ${line} ends with ${code} on ${signal}`, async () => {
    const args = [...line.split(" "), "--registry=memory", "--broker=memory", "--kv=memory:"];
    await using muon = spawnOn(currentRuntime(), "toolkit/cli/muon.ts", { args });
    await until(() => /127\.0\.0\.1:[1-9]|^\[\]/.test(muon.stdout + muon.stderr));
    assert.equal(await muon.stop(signal), code, muon.stderr);
  });
}
