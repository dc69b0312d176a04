import assert from "node:assert/strict";
import { test } from "node:test";
import { StreamTable } from "./stream_table.ts";

test("a stream table agrees with a Map while short streams overtake long ones", () => {
  const table = new StreamTable<{ id: number }>();
  const map = new Map<number, { id: number }>();
  for (let id = 1; id < 30_000; id += 2) {
    const stream = { id };
    table.add(stream);
    map.set(id, stream);
    // Every seventh stream lives long. The others are deleted twice.
    for (const old of id % 7 === 0 ? [id - 20_000] : [id - 28, id - 20_000]) {
      assert.equal(table.get(old), map.get(old));
      table.delete(old);
      map.delete(old);
    }
    assert.equal(table.size, map.size);
  }
  assert.deepEqual(table.values(), [...map.values()]);
});
