import assert from "node:assert/strict";
import { test } from "node:test";
import { SilentTimeouts } from "./silent_timeouts.ts";

test("calls that time out together count from their beginning, and anything that arrives ends the count", () => {
  const calls = new SilentTimeouts();
  const timeOut = (count: number, timeout: number) =>
    Array.from({ length: count }, () => calls.timedOut(timeout, 60_000));
  assert.deepEqual(timeOut(3, 1_000), [false, false, true]);
  calls.heard();
  assert.deepEqual(timeOut(3, 999), [false, false, false]);
});
