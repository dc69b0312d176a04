import assert from "node:assert/strict";
import { test } from "node:test";
import { backoff } from "./backoff.ts";

test("the backoff doubles up to its maximum", () => {
  const delays = [1, 2, 3, 6, 7, 8, 5_000].map((count) => backoff({ first: 20, longest: 1_000 }, count));
  assert.deepEqual(delays, [20, 40, 80, 640, 1_000, 1_000, 1_000]);
});
