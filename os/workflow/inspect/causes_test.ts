import assert from "node:assert/strict";
import { test } from "node:test";
import { errorPatternOf, failureCauseOf, failureGroupIdOf, isFault, isInStep } from "./causes.ts";
import { countFailures } from "./failure_groups.ts";
import { sumOfOutcomes } from "./outcomes.ts";

const cause = (reason, id = "ada") => failureCauseOf({ id, runRecord: { reason } });
const failedIn = (step, error, id) =>
  cause(`The run has failed in the step ${JSON.stringify(step)}: ${error}`, id);

test("the step and the error are read from each kind of reason", () => {
  assert.deepEqual(failedIn('say "a": b', "no"), { step: 'say "a": b', error: "no" });
  assert.deepEqual(cause("The run has failed: [aborted] no"), { step: undefined, error: "[aborted] no" });
  assert.deepEqual(cause('An attempt of the step "a" has failed: no'), { step: "a", error: "no" });
  assert.deepEqual(cause('The last attempt of the undo of "a" has failed: no'), { step: "a", error: "no" });
  assert.deepEqual(cause("ada has no adapter"), { step: undefined, error: "… has no adapter" });
  assert.equal(cause(String.raw`The run has failed in the step "\q": no`).error, "no");
});

test("errors that differ in ids, numbers, addresses and quoted texts are one group", () => {
  const error = (id, n) => `Order ${id} of "${id}son" (${id}@example.com) lacks ${n}.5 kg at 10.0.0.${n}:80.`;
  const [one, other] = [["ada", 1], ["bob", 22]].map(([id, n]) => failedIn(`item-${n}`, error(id, n), id));
  assert.equal(failureGroupIdOf(one), failureGroupIdOf(other));
  assert.equal(errorPatternOf(one.error), "Order … of … (…) lacks … kg at ….");
  assert.notEqual(failureGroupIdOf(one), failureGroupIdOf({ ...one, step: "ship" }));
  assert.notEqual(failureGroupIdOf(one), failureGroupIdOf({ ...one, error: "Another error" }));
  assert.deepEqual(["item-1", "item-…", "item-22"].map((name) => isInStep(one, name)), [true, true, false]);
});

test("only an error that is no answer is a fault", () => {
  const errors = ["[not_found] No street", "[unavailable] No bank", "x is not defined"];
  assert.deepEqual(errors.map((error) => isFault({ error })), [false, true, true]);
});

test("groups are few, and keep a small fault and the sum of a step's various errors", async () => {
  const one = (group, step, more) => ({
    group,
    step,
    error: group,
    count: 1,
    recent: 0,
    latest: 0,
    isFault: false,
    ...more,
  });
  const groups = [
    ...Array.from({ length: 103 }, (_, n) => one(`name ${n}`, "greet")),
    ...Array.from({ length: 20 }, (_, n) => one(`answer ${n}`, `step ${n}`, { count: 5 })),
    one("bug", "ship", { isFault: true }),
  ];
  const ask = ({ action }) => action === "index" ? { isComplete: true } : { groups, next: "more" };
  const { failed, failures, hasMoreFailed } = await countFailures(ask, { searches: 1, pages: 2 });
  assert.deepEqual({ failed, groups: failures.length, hasMoreFailed }, {
    failed: 408,
    groups: 10,
    hasMoreFailed: true,
  });
  assert.deepEqual(failures[0], { ...one(undefined, "greet"), count: 200, error: "100 other errors" });
  assert.equal(failures.at(-1).group, "bug");
});

test("refusals have a limited number of reasons and ids", () => {
  const reasons = [..."abcdefghijkl", ...Array.from({ length: 7 }, (_, n) => `has ${n} undos`)];
  const { refused } = sumOfOutcomes(
    reasons.map((reason) => ({ done: 0, skipped: 0, refused: [{ reason, count: 1, ids: ["x"] }] })),
  );
  assert.deepEqual(refused[0], { reason: "has … undos", count: 7, ids: [..."xxxxx"] });
  assert.deepEqual(refused.slice(9), [{ reason: "Other reasons", count: 4, ids: [..."xxxx"] }]);
});
