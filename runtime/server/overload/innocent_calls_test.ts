/** Calls that only wait, while other code holds the thread. `bench/overload.ts` has more such loads. */
// test: once
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { lostBeside, OTHER_WORK, WAITS } from "../../../tests/support/fakes/other_work.ts";

/** At 250 calls a second, these loads lose calls. The manual names both limits. */
const HARD = ["steps that keep growing: waits of 500 ms", "a stall of 3 s: streams of which a few end"];

for (const work of Object.keys(OTHER_WORK)) {
  test(`calls that only wait are not lost beside ${work}`, () => {
    for (const waits of Object.keys(WAITS)) {
      for (const every of HARD.includes(`${work}: ${waits}`) ? [100] : [100, 4]) {
        assert.equal(lostBeside(work, { waits, every, timeout: 2_000 }), 0, `${waits}, every ${every} ms`);
      }
    }
  });
}
