import assert from "node:assert/strict";
import { test } from "node:test";
import { isQueued } from "./run_record.ts";

test("a run whose node was killed is queued once its lease has expired", () => {
  const claimed = { state: "running", owner: "killed", due: 1_000 };
  assert.deepEqual([999, 1_000].map((now) => isQueued(claimed, now)), [false, true]);
  assert.equal(isQueued({ ...claimed, state: "blocked" }, 1_000), false);
});
