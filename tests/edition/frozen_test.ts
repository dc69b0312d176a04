/** A program that names an edition gets the same rows from every later release. A new row needs a new edition. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { EDITION_ROWS } from "../../runtime/model/edition.ts";
import RELEASED from "./rows_2027.json" with { type: "json" };

test("the edition 2027 has exactly the rows with which it was released", () => {
  const rows = Object.entries(EDITION_ROWS).filter(([, { since }]) => since <= 2027);
  assert.deepEqual(Object.fromEntries(rows), RELEASED);
});
