import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { away, MINUTE, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { failureCauseOf, isFault } from "../inspect/causes.ts";
import { explainError } from "./explanation.ts";
import { decode, encode } from "./journal_entries.ts";

const STEP = 'mail "a": b';
const OLD_REASON = String.raw`The run has failed in the step "mail \"a\": b": [not_found] a typo`;
const causeIn = (runRecord) => failureCauseOf({ id: "1", runRecord });

/** Fails a run with an error that is not its last fact, so that only the explanation names the step. */
async function failedRun(world) {
  let isFixed = false;
  const { run } = await world.node(async (_, flow) => {
    await flow.step("coupon", () => isFixed || Promise.reject(new MuonError("aborted", "no"))).catch(
      () => {},
    );
    const mailed = flow.step(STEP, () => isFixed || Promise.reject(new MuonError("not_found", "a typo")));
    await flow.step("slow", () => world.sleep(10));
    return await mailed;
  });
  await run().start();
  assert.equal(await world.state(run(), 10), "failed");
  isFixed = true;
  return run();
}

function changeUndo(world, change) {
  for (const { key, value } of world.memory.list("muon.flow/log/shop/order/1/")) {
    const [fact] = decode(value);
    if (fact.kind === "undo") world.memory.commit([{ key, value: encode([change(fact)]) }]);
  }
}

const JOURNALS = {
  "in other words": ({ reasonFields: { step, status }, ...fact }) => ({
    ...fact,
    ...explainError("Other words: ", "a typo", { step, status }),
  }),
  "of an earlier release": ({ kind, time, value }) => ({ kind, time, value, reason: OLD_REASON }),
};

for (const [name, change] of Object.entries(JOURNALS)) {
  test(`a retry repeats the step that has failed the run, by a journal ${name}`, async () => {
    await using world = new WorkflowWorld();
    const run = await failedRun(world);
    changeUndo(world, change);
    await run.retry();
    assert.equal(await world.until(run.result()), true);
    const errors = world.journalEntries().filter(({ kind }) => kind === "error");
    assert.deepEqual(errors.map(({ name }) => name), ["coupon"]);
    assert.equal(world.runRecord().reasonFields, undefined);
  });
}

test("the head of a failed run has the fields of its reason", async () => {
  await using world = new WorkflowWorld();
  await failedRun(world);
  assert.deepEqual(causeIn(world.runRecord()), {
    step: STEP,
    error: "[not_found] a typo",
    status: "not_found",
  });
});

test("the head of a blocked run names the step or the undo", async () => {
  const methods = [
    (_, flow) => flow.step(STEP, away),
    async (_, flow) => {
      await flow.step(STEP, () => 1, { undo: () => Promise.reject(new MuonError("not_found", "no")) });
      throw new MuonError("aborted", "no");
    },
  ];
  for (const method of methods) {
    await using world = new WorkflowWorld();
    const { run } = await world.node(method, { onFault: "block" });
    await run().start();
    assert.equal(await world.state(run(), 120 * MINUTE), "blocked");
    assert.equal(world.runRecord().reasonFields.step, STEP);
    assert.match(causeIn(world.runRecord()).error, /^\[(unavailable|not_found)\]/);
  }
});

test("the cause of a run does not depend on the wording", () => {
  const cause = causeIn(explainError("Other words: ", "a typo", { step: STEP, status: "not_found" }));
  assert.deepEqual([cause.step, cause.error, isFault(cause)], [STEP, "a typo", false]);
});

test("fields do not count after an earlier release has replaced the reason", () => {
  const head = {
    ...explainError("Other words: ", "no", { step: "ship", status: "internal" }),
    reason: OLD_REASON,
  };
  assert.deepEqual([causeIn(head).step, isFault(causeIn(head))], [STEP, false]);
});
