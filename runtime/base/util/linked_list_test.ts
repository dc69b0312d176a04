import assert from "node:assert/strict";
import { test } from "node:test";
import { LinkedList } from "./linked_list.ts";

test("a list has the values of a Set after any four deletions, also repeated ones, between additions", () => {
  for (let choice = 0; choice < 4 ** 4; choice++) {
    const list = new LinkedList();
    const expected = new Set([0, 1, 2, 3]);
    const links = [...expected].map((value) => list.add(value));
    for (const digit of choice.toString(4).padStart(4, "0")) {
      list.delete(links[digit]);
      expected.delete(Number(digit));
      assert.deepEqual(list.values(), [...expected]);
      assert.equal(list.size, expected.size);
    }
    list.add(4);
    assert.deepEqual(list.values(), [...expected, 4]);
  }
});
