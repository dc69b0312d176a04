/** Many runs at once, the index of failed runs, and the values of a run, as a node serves them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../../mod.ts";
import { debugAsOwner } from "../../../tests/support/owner_debug.ts";
import { away, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { encode } from "../replay/journal_entries.ts";
import { countFailures } from "./failure_groups.ts";
import { joinResponseMessages } from "./messages.ts";
import { recordedValuesOf } from "./values.ts";

const ask = async (world, request) =>
  await joinResponseMessages(await debugAsOwner(world, "Debug.Workflows", { workflow: "order", ...request }));
const count = (world, searches = 9) =>
  countFailures((request) => ask(world, request), { searches, pages: 9 });
const fails = (_, flow) => flow.step("ship", () => Promise.reject(new MuonError("not_found", "No street")));
const key = (area, id) => `muon.flow/${area}/shop/order/${id}`;

async function failedRuns(world, ids) {
  const node = await world.node(fails);
  for (const id of ids) await node.run(id).start();
  await world.clock.advance(1);
  return node;
}

test("a run that has failed again, is gone, or no longer fits is skipped", async () => {
  await using world = new WorkflowWorld();
  await failedRuns(world, ["again", "gone", "other", "same"]);
  const { runs } = await ask(world, { action: "select", for: "retry", step: "ship" });
  await ask(world, { action: "retry", id: "again" });
  await ask(world, { action: "delete", id: "gone" });
  world.changeRunRecord({ reason: "The run has failed: no" }, "other");
  await world.clock.advance(1);
  assert.equal(world.runRecord("again").state, "failed");
  const retry = () => ask(world, { action: "retry", step: "ship", runs });
  assert.deepEqual(await retry(), { done: 1, skipped: 3, refused: [] });
  assert.deepEqual(await retry(), { done: 0, skipped: 4, refused: [] });
});

test("a run that stops fitting just before the commit is not canceled", async () => {
  await using world = new WorkflowWorld();
  const node = await world.node(() => assert.fail("a bug"));
  await node.run().start();
  await world.clock.advance(0);
  const { runs } = await ask(world, { action: "select", for: "cancel", state: "blocked" });
  node.around = (perform, { name }) => {
    if (name === "commit") world.changeRunRecord({ state: "waiting" });
    return perform();
  };
  assert.equal((await ask(world, { action: "cancel", state: "blocked", runs })).skipped, 1);
  assert.equal(world.runRecord().canceled, undefined);
});

test("a store that is away fails the request, and is no refusal of the runs", async () => {
  await using world = new WorkflowWorld();
  const node = await failedRuns(world, ["1"]);
  const { runs } = await ask(world, { action: "select", for: "retry" });
  node.around = away;
  await assert.rejects(ask(world, { action: "retry", runs }), { status: "unavailable" });
});

test("a wrong request about many runs gets a clear error", async () => {
  await using world = new WorkflowWorld();
  await world.node(fails);
  await assert.rejects(ask(world, { action: "select" }), /needs for/);
  await assert.rejects(ask(world, { action: "retry", state: "failed" }), /needs the id/);
  await assert.rejects(ask(world, { action: "show", runs: [] }), /Only retry, resume, cancel/);
  await assert.rejects(ask(world, { action: "retry", runs: ["1"] }), /runs: must be/);
  await assert.rejects(ask(world, { action: "list", group: "ship" }), /group: must be/);
});

test("missing keys of failed runs are added, and stale keys are removed", async () => {
  await using world = new WorkflowWorld();
  await failedRuns(world, ["missing", "reused", "whole"]);
  world.memory.commit([{ key: key("failed", "missing"), value: null }, {
    key: key("failed", "gone"),
    value: encode(1),
  }]);
  world.changeRunRecord({ state: "done" }, "reused");
  const { runs } = await ask(world, { action: "list", state: "failed" });
  assert.deepEqual(runs.map(({ id }) => id), ["missing", "whole"]);
  assert.equal((await count(world)).failed, 2);
  assert.deepEqual(world.keys("failed"), ["failed/missing", "failed/whole"]);
});

test("among many runs, the search takes several requests, and is not repeated", async () => {
  await using world = new WorkflowWorld();
  const node = await failedRuns(world, ["y", "z"]);
  const value = encode({ ...world.runRecord("z"), state: "done" });
  for (let n = 0; n < 5_100; n++) world.memory.commit([{ key: key("run", n), value }]);
  const forget = (id) => world.memory.commit([{ key: key("failed", id), value: null }]);
  forget("z");
  const { failed, hasMoreFailed } = await count(world, 1);
  assert.deepEqual({ failed, hasMoreFailed }, { failed: 1, hasMoreFailed: true });
  assert.equal((await count(world)).failed, 2);

  forget("y");
  node.operations.length = 0;
  assert.equal((await count(world)).failed, 1);
  assert.ok(node.operations.length < 5);
  assert.equal((await ask(world, { action: "select", for: "retry" })).runs.length, 2);
});

test("the values of a run are decoded, and its error is there once", async () => {
  await using world = new WorkflowWorld();
  const { run } = await world.node(async ({ isBad }, flow) => {
    await flow.step("count", () => new Map([["cents", 2n ** 60n]]), { undo() {} });
    await flow.wait("answer", "go");
    return isBad ? await fails(undefined, flow) : "sent";
  }, { signals: { go: z.string() } });
  const values = async (id) => {
    await run(id).start({ isBad: id === "bad" });
    await run(id).send("go", "now");
    await world.clock.advance(1);
    return recordedValuesOf(await ask(world, { action: "export", id })).map((
      { kind, name, value },
    ) => [kind, name, value]);
  };
  assert.deepEqual(await values("good"), [
    ["input", undefined, { isBad: false }],
    ["output", "count", new Map([["cents", 2n ** 60n]])],
    ["signal", "answer", "now"],
    ["result", undefined, "sent"],
  ]);
  const error = { status: "not_found", detail: "No street" };
  assert.deepEqual((await values("bad")).slice(3), [["error", "ship", error], ["error", undefined, error]]);
});
