import assert from "node:assert/strict";
import { test } from "node:test";
import { CallHeaders } from "./headers.ts";

test("a repeated header keeps its position and gets its last value, among few headers and among many", () => {
  for (const length of [1, 31, 32, 33, 100]) {
    const names = Array.from({ length }, (_, at) => `x-${at}`);
    const headers = new CallHeaders({
      forEach(told) {
        for (const value of ["first", "last"]) for (const name of names) told(value, name);
      },
    });
    assert.deepEqual([...headers.metadata(16_384)], names.map((name) => [name, "last"]));
  }
});

test("a dropped header is no metadata, but counts toward the limit", () => {
  const metadataWithin = (limit) =>
    new CallHeaders(new Headers({ a: "1", secret: "12" })).metadata(limit, (key) => key === "secret");
  assert.deepEqual([...metadataWithin(10)], [["a", "1"]]);
  assert.throws(() => metadataWithin(9), /the metadata has 10 bytes/);
});
