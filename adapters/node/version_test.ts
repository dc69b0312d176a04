// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkNode } from "./version.ts";

test("versions of Node without import.meta.main are rejected", () => {
  for (const version of ["22.18.0", "22.21.1", "24.2.0", "25.0.0", "26.1.0-nightly"]) checkNode(version);
  for (const version of ["18.20.8", "20.20.2", "22.17.1", "23.11.0", "24.1.0"]) {
    assert.throws(() => checkNode(version), {
      message: `muon needs Node 22.18, 24.2 or later: this is Node ${version}`,
    });
  }
});
