import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { timeUntilPollTick } from "./poll_tick.ts";

test("polls that begin at different times fall on the same moments, each within its period", () => {
  let now = 123;
  const clock = { now: () => now };
  const nextAt = (time: number, period: number) => (now = time) + timeUntilPollTick(clock, period);
  assert.equal(nextAt(123, 1_000), 1_123);
  assert.deepEqual([nextAt(500, 1_000), nextAt(1_050, 100), nextAt(1_200, 2_000)], [1_123, 1_123, 2_123]);
  assert.equal(nextAt(1_122, 1_000), 2_123, "a timer that fires early does not poll twice");
  assert.equal(timeUntilPollTick({ now: () => now }, 1_000), 1_000, "another process has a beat of its own");
});

test("on a virtual clock, each pause is a whole period", async () => {
  const clock = new VirtualClock();
  timeUntilPollTick(clock, 1_000);
  await clock.advance(300);
  assert.equal(timeUntilPollTick(clock, 1_000), 1_000);
});
