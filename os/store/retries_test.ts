import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError, withOrigin } from "../../runtime/base/model/errors.ts";
import { isRetryable } from "./retries.ts";

test("only an outage is retried, unless its error is final", () => {
  const outage = () => new MuonError("unavailable", "the store is down");
  const errors = [
    outage(),
    withOrigin(outage(), { isFinal: true }),
    new MuonError("aborted", "changed"),
    "no",
  ];
  assert.deepEqual(errors.map(isRetryable), [true, false, false, false]);
});
