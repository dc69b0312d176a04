import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { restErrorJson } from "./errors.ts";

test("a long text is cut with a mark", () => {
  const detailOf = (length) => JSON.parse(restErrorJson(new MuonError("aborted", "x".repeat(length)))).detail;
  assert.equal(detailOf(65_536), "x".repeat(65_536));
  assert.equal(detailOf(65_537), `${"x".repeat(65_536)}…`);
});
