// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkNode } from "./version.ts";

test("versions of Node before 26 are rejected", () => {
  for (const version of ["26.0.0", "26.1.0-nightly", "27.0.0", "100.0.0"]) checkNode(version);
  for (const version of ["8.17.0", "22.21.1", "24.21.0", "25.9.0"]) {
    assert.throws(() => checkNode(version), {
      message: `muon needs Node 26 or later: this is Node ${version}`,
    });
  }
});
