import assert from "node:assert/strict";
import { test } from "node:test";
import { checkFormat, isNewerFormat } from "./stored_format.ts";

test("no marker and known versions pass; all else is refused, and is not quoted", () => {
  for (const marker of [undefined, null, 1, "1", "2\n"]) checkFormat("it", marker, 2);
  for (const marker of [3, "10"]) assert.throws(() => checkFormat("it", marker, 2), isNewerFormat);
  for (const marker of ["", 0, -1, "1.5", "0x1", "1e0", "secret", "9".repeat(400)]) {
    assert.throws(
      () => checkFormat("it", marker, 2),
      /muon, in an unknown format\. This version reads format 2/,
    );
  }
});
