import assert from "node:assert/strict";
import { test } from "node:test";
import { storedTimeOf } from "./read.ts";

test("the time of a message at the end of a millisecond is not rounded up", () => {
  assert.equal(storedTimeOf({ timestampNanos: 1_798_169_601_972_999_999n }), 1_798_169_601_972);
});
