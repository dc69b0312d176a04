import assert from "node:assert/strict";
import { test } from "node:test";
import { spawnOn } from "../../tests/support/processes.ts";
import { currentRuntime } from "../../tools/runtimes.ts";
import { until } from "./real_time.ts";

test("until returns the first truthy value", async () => {
  const values = [undefined, 0, "", "first", "second"];
  assert.equal(await until(() => Promise.resolve(values.shift())), "first");
  assert.deepEqual(values, ["second"]);
});

test("at its limit, until names the condition, or what it was told and the last state", async () => {
  const heard = [];
  await assert.rejects(until(() => heard.length, { limit: 5 }), /s in vain for \(\) ?=> ?heard\.length$/);
  await assert.rejects(
    until(() => void heard.push("no"), { what: "a yes", state: () => heard.at(-1), limit: 5 }),
    /s in vain for a yes\nThe last state: no$/,
  );
});

test("an error of the condition ends the wait, unless errors are expected", async () => {
  const cause = new Error("refused");
  let checks = 0;
  const third = () => ++checks < 3 ? Promise.reject(cause) : checks;
  await assert.rejects(until(third), (error) => error === cause);
  assert.equal(await until(third, { despiteErrors: true }), 3);
  await assert.rejects(until(() => Promise.reject(cause), { despiteErrors: true, limit: 5 }), {
    message: /\nThe last error: Error: refused$/,
    cause,
  });
});

test("MUON_TEST_SLOWNESS multiplies the limits, and cannot lower them", async () => {
  const start = (MUON_TEST_SLOWNESS) =>
    spawnOn(currentRuntime(), "tests/fixtures/real_limit.ts", { env: { MUON_TEST_SLOWNESS } });
  await using slow = start("2.5");
  await using quick = start("0.5");
  assert.deepEqual([await slow.exited, slow.stdout], [0, "2500 ms\n"]);
  await quick.ready(/MUON_TEST_SLOWNESS must be a number of at least 1, not "0.5"/);
});
