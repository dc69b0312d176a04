// test: once
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { misses } from "../../tests/faults/network/figures.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { readResults } from "./results.ts";
import { PAGE, withTable } from "./table.ts";

test("the manual's table has the stored figures", () => {
  const page = readFileSync(join(ROOT, PAGE), "utf8");
  const words = (text) => text.match(/[\p{L}\d.]+/gu);
  assert.deepEqual(
    words(page),
    words(withTable(page, readResults())),
    "run `deno task bench:network --report`",
  );
});

test("a figure that is too high, or was never reached, misses its goal", () => {
  const goal = { failed: 15, back: 10 };
  assert.deepEqual(misses({ failed: 15, back: 10.4 }, goal), []);
  assert.equal(misses({ failed: 16, back: null }, goal).length, 2);
  assert.equal(misses({}, goal).length, 2);
});
