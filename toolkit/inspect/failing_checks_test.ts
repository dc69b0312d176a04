import assert from "node:assert/strict";
import { test } from "node:test";
import { formatFailingChecks } from "./failing_checks.ts";

test("a check that has returned false is explained, and other reasons are shown as they are", () => {
  assert.equal(
    formatFailingChecks({ disk: "not well", db: "down" }),
    "disk: the check returned false; db: down",
  );
});
