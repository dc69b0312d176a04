import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError, type Status } from "../../base/model/errors.ts";
import { mayRetry, RetryBudget, usesBudget } from "./retries.ts";

test("a call is retried if it was not processed, or if it is idempotent and the node was unreachable", () => {
  const failed = (status: Status, more: { notProcessed?: boolean; answered?: boolean } = {}) =>
    new MuonError(status, "it failed", more);
  for (
    const [error, idempotent, again] of [
      [failed("unavailable", { notProcessed: true }), false, true],
      [failed("resource_exhausted", { notProcessed: true }), false, true],
      [failed("unavailable"), false, false],
      [failed("unavailable"), true, true],
      // The node answered: it was there, and said no.
      [failed("unavailable", { answered: true }), true, false],
      [failed("resource_exhausted"), true, false],
      [failed("internal"), true, false],
      [failed("deadline_exceeded", { notProcessed: true }), true, false],
      [failed("canceled", { notProcessed: true }), true, false],
    ] as const
  ) {
    assert.equal(
      mayRetry(error, idempotent),
      again,
      `${error.message}, ${JSON.stringify(error)}, ${idempotent}`,
    );
  }
});

test("retries after overload or a lost connection use the budget, others are free", () => {
  const failed = (status: Status, notProcessed: boolean) => new MuonError(status, "failed", { notProcessed });
  assert.equal(usesBudget(failed("resource_exhausted", true)), true);
  assert.equal(usesBudget(failed("unavailable", false)), true);
  assert.equal(usesBudget(failed("unavailable", true)), false);
});

test("the retry budget allows 10 retries a second and 10 % of the calls, and keeps them for 10 seconds", () => {
  const budget = new RetryBudget(0);
  const takeAll = (calls: number, now: number) => {
    let taken = 0;
    while (budget.take(calls, now)) taken++;
    return taken;
  };
  assert.equal(takeAll(0, 0), 100);
  assert.equal(takeAll(0, 1_000), 10);
  assert.equal(takeAll(1_000, 1_000), 100);
  assert.equal(takeAll(1_000, 3_601_000), 100);
  // 1,000 calls a second for an hour.
  assert.equal(takeAll(3_601_000, 7_201_000), 1_100);
});
