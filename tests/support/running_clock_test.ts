import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../runtime/base/system/clock.ts";
import { runningClock } from "./running_clock.ts";

test("a timer does not count the time in which the process stood still", async () => {
  const clock = runningClock();
  const events = [];
  const began = clock.now();
  const limit = sleep(clock, 200).then(() => events.push("limit"));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
  assert.ok(clock.now() - began < 100);
  await sleep(clock, 1).then(() => events.push("work"));
  await limit;
  assert.deepEqual(events, ["work", "limit"]);
  assert.ok(clock.now() - began >= 200);
});
