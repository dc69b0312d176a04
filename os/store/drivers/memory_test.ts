/** The revisions of the store `memory`. The conformance suites are in `../kv_test.ts`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SteppedClock } from "../../../tests/support/stepped_time.ts";
import { KvMemory } from "./memory.ts";

const LOCK = { key: "lock", value: Uint8Array.of(1) };

test("an entry fails a check from the moment of its expiry, even if its timer is late", () => {
  const clock = new SteppedClock();
  const memory = new KvMemory({ clock });
  const revision = memory.commit([{ ...LOCK, ttl: 100 }]);
  clock.block(99);
  assert.ok(memory.commit([{ key: "lock", revision }]));
  clock.block(1);
  assert.equal(memory.commit([{ key: "lock", revision }]), undefined);
});

test("a store that has lost its entries does not give out their revisions again", () => {
  const clock = new SteppedClock();
  const lost = new KvMemory({ clock });
  const revisions = Array.from({ length: 100 }, () => lost.commit([LOCK]));
  clock.block(1);
  assert.ok(new KvMemory({ clock }).commit([LOCK]) > Math.max(...revisions));
});
