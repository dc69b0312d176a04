import assert from "node:assert/strict";
import { test } from "node:test";
import { sanitize } from "./style.ts";

test("line breaks become spaces, and other control characters are marked", () => {
  assert.equal(sanitize("Failed query\r\n  params:\t1\n2"), "Failed query params: 1 2");
  assert.equal(sanitize("a\rb\x1b[2J"), "a\ufffdb\ufffd[2J");
});
