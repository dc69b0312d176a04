import assert from "node:assert/strict";
import { test } from "node:test";
import { RingBuffer } from "./ring.ts";

test("a ring returns its latest items, the oldest first, and only those that were added later than asked", () => {
  const ring = new RingBuffer<number>(3);
  assert.deepEqual(ring.since(0), []);
  ring.add(1);
  ring.add(2);
  assert.deepEqual(ring.since(0), [1, 2]);
  for (const item of [3, 4, 5]) ring.add(item);
  assert.deepEqual(ring.since(0), [3, 4, 5]);
  assert.deepEqual(ring.since(4), [5]);
  assert.deepEqual(ring.since(ring.added), []);
});
