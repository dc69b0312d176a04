import assert from "node:assert/strict";
import { test } from "node:test";
import { fuzz } from "../../../../tests/support/suites/http2_fuzz.ts";

test("100,000 random frames and header blocks cause only protocol errors, and break no limit", () => {
  const { decoded, streams, bytesRead, codes } = fuzz(100_000, 1);
  assert.ok(decoded > 5_000 && streams > 2_000 && bytesRead > 10_000, "the inputs get past the first checks");
  assert.deepEqual([...codes].sort((a, b) => a - b), [0, 1, 3, 5, 6, 7, 8, 9, 11]);
});
