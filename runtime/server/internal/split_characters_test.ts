import assert from "node:assert/strict";
import { test } from "node:test";
import { SplitCharacters } from "./split_characters.ts";

test("an object with toJSON is not searched, so it may refer to itself", () => {
  const row = { toJSON: () => "row" };
  row.self = row;
  assert.deepEqual(new SplitCharacters().join({ row, text: "a\ud83d" }), { row, text: "a" });
});
