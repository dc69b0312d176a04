import assert from "node:assert/strict";
import { test } from "node:test";
import { clean } from "./style.ts";

test("line breaks become spaces, and other control characters are marked", () => {
  assert.equal(clean("Failed query\r\n  params:\t1\n2"), "Failed query params: 1 2");
  assert.equal(clean("a\rb\x1b[2J"), "a\ufffdb\ufffd[2J");
});
