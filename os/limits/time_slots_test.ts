import assert from "node:assert/strict";
import { test } from "node:test";
import { burstRefilledAt, returnTimeSlot, takeTimeSlot } from "./time_slots.ts";

const HOUR = 3_600_000;
const at = (now, rate = 10) => ({ pace: { rate, burst: 2 }, now });

test("a higher rate counts apart from a lower rate, which also pays for its turns", () => {
  const count = { restedAt: HOUR };
  assert.equal(burstRefilledAt(count, at(0)), 200);
  takeTimeSlot(count, 300, at(100));
  assert.deepEqual([burstRefilledAt(count, at(500)), burstRefilledAt(count, at(500, 1 / 3_600))], [
    300,
    HOUR + 100,
  ]);
  returnTimeSlot(count, at(500).pace);
  assert.deepEqual([burstRefilledAt(count, at(500)), count.restedAt], [200, HOUR]);
});

test("a turn at the lower rate uses up the burst of the higher rate", () => {
  const count = { restedAt: HOUR };
  burstRefilledAt(count, at(0));
  takeTimeSlot(count, 2 * HOUR, at(5_000, 1 / 3_600));
  assert.equal(burstRefilledAt(count, at(5_000)), 5_200);
});

test("a rate can be raised twice", () => {
  const count = { restedAt: HOUR };
  assert.deepEqual([burstRefilledAt(count, at(0, 1 / 60)), burstRefilledAt(count, at(0))], [120_000, 200]);
});

test("a clock that is a second ahead is not taken for a lower rate", () => {
  assert.deepEqual([1_200, 1_201].map((restedAt) => burstRefilledAt({ restedAt }, at(0))), [1_200, 200]);
});
