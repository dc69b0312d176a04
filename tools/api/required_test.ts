// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { newlyRequired, requiredMembers } from "./required.ts";

/** Returns the shapes of a type such as `a b? | c`. */
function shapesOf(type) {
  const shapes = type.split(" | ").map((text) => ({
    members: new Set(text.match(/\w+/g)),
    required: new Set(text.split(" ").filter((name) => !name.endsWith("?"))),
  }));
  return new Map([["place", shapes]]);
}

for (
  const [before, after, lacking] of [
    ["a", "a b", ["b"]],
    ["a b?", "a b", ["b"]],
    ["a?", "a? b", ["b"]],
    ["a | b", "a b | b", ["b"]],
    ["a | c?", "a b | c?", ["b"]],
    ["a", "a b?", []],
    ["a b", "a b?", []],
    ["a", "a b | a", []],
  ]
) {
  test(`from "${before}" to "${after}" is ${lacking.length > 0 ? "a" : "no"} break`, () => {
    const found = newlyRequired(shapesOf(after), requiredMembers(shapesOf(before)));
    assert.deepEqual([...found.get("place") ?? []], lacking);
  });
}
