import assert from "node:assert/strict";
import { test } from "node:test";
import { readPage } from "./pages.ts";

test("a page whose values shrink between its requests does not look like the last page", async () => {
  const limits: number[] = [];
  const rows = await readPage(
    (_, limit) => {
      const row = limits.push(limit) === 1 ? { value: null, size: 50 } : { value: new Uint8Array(1) };
      return Promise.resolve(Array(limit).fill(row));
    },
    6,
    100,
  );
  assert.deepEqual([rows.length, limits], [6, [6, 2, 4, 6]]);
});
