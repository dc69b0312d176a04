import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "./errors.ts";
import { isRenewal, renewalError } from "./renewal.ts";

test("an error without a cause is no renewal, also before the first renewal", () => {
  const other = new MuonError("unavailable", "the server renews the connection");
  assert.equal(isRenewal(other), false);
  assert.deepEqual([renewalError("a"), renewalError("b"), other].map(isRenewal), [true, true, false]);
});
