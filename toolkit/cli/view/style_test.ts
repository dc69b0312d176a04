import assert from "node:assert/strict";
import { test } from "node:test";
import { sanitize, widthOf } from "./style.ts";

test("line breaks become spaces, and other control characters are marked", () => {
  assert.equal(sanitize("Failed query\r\n  params:\t1\n2"), "Failed query params: 1 2");
  assert.equal(sanitize("a\rb\x1b[2J"), "a\ufffdb\ufffd[2J");
});

test("joiners stay and take no column, but a change of direction is marked", () => {
  for (const [text, width] of [["می\u200cروم", 5], ["👨\u200d👩\u200d👧", 2]]) {
    assert.deepEqual([sanitize(text), widthOf(text)], [text, width]);
  }
  assert.equal(sanitize("a\u202eb"), "a\ufffdb");
});
