// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkBun, checkNode } from "./versions.ts";

test("versions of Node before 26 are rejected", () => {
  for (const version of ["26.0.0", "26.1.0-nightly", "27.0.0", "100.0.0"]) checkNode(version);
  for (const version of ["8.17.0", "22.21.1", "24.21.0", "25.9.0"]) {
    assert.throws(() => checkNode(version), {
      message: `muon needs Node 26 or later: this is Node ${version}`,
    });
  }
});

test("versions of Bun before 1.4.4 are rejected", () => {
  for (const version of ["1.4.4", "1.4.10", "1.5.0-canary.1", "1.10.0", "2.0.0"]) checkBun(version);
  for (const version of ["0.8.1", "1.3.14", "1.4.0", "1.4.3", "1.4.3-canary.2"]) {
    assert.throws(() => checkBun(version), {
      message: `muon needs Bun 1.4.4 or later: this is Bun ${version}. Run: bun upgrade`,
    });
  }
});
