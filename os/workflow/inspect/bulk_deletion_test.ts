import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { debugAsOwner } from "../../../tests/support/owner_debug.ts";
import { WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";

const ask = async (world, request) =>
  (await world.until(debugAsOwner(world, "Debug.Workflows", { workflow: "order", ...request })))[0];
const select = async (world, filter) =>
  (await ask(world, { action: "select", for: "delete", ...filter })).runs;

for (const knowsWrites of [true, false]) {
  test(`a filter deletes only runs that ended long enough ago, ${knowsWrites ? "with" : "without"} the index`, async () => {
    await using world = new WorkflowWorld({ knowsWrites });
    const node = await world.node(async (ms, flow) => {
      if (ms < 0) throw new TypeError("a bug");
      await flow.sleep("nap", ms);
    }, { retention: Infinity });
    const naps = { "a-old": 0, "a-recent": 50_000, "a-waits": 1e9, "a-blocked": -1, "b-old": 0 };
    for (const [id, ms] of Object.entries(naps)) await node.run(id).start(ms);
    await world.clock.advance(55_000);
    const ids = async (filter) => (await select(world, filter)).map(({ id }) => id);
    assert.deepEqual(await ids({ prefix: "a" }), ["a-old", "a-recent"]);
    assert.deepEqual([await ids({ state: "blocked" }), await ids({ state: "waiting" })], [[], []]);
    assert.deepEqual(await ids({ olderThan: 30_000 }), ["a-old", "b-old"]);
    const runs = [...await select(world, { prefix: "a" }), {
      id: "a-blocked",
      mark: world.runRecord("a-blocked").started,
    }];
    assert.deepEqual(await ask(world, { action: "delete", olderThan: 30_000, runs: runs.slice(0, 2) }), {
      done: 1,
      skipped: 1,
      refused: [],
    });
    assert.equal((await ask(world, { action: "delete", runs: runs.slice(2) })).skipped, 1);
    assert.deepEqual(world.keys().filter((key) => key.includes("a-old")), []);
    assert.equal(world.keys("run/").length, 4);
  });
}

test("neither a filter nor the retention deletes a child whose parent has still to read its result", async () => {
  await using world = new WorkflowWorld();
  const pack = {
    method: (_, flow) => flow.sleep("nap", 1_000).then(() => "packed"),
    options: { retention: 5_000 },
  };
  const node = await world.node((_, flow) => flow.call("parcel", "pack", 1, { id: "p" }), { pack });
  await node.run().start();
  await world.clock.advance(0);
  // A blocked parent is not woken by the end of its child.
  world.changeRunRecord({ state: "blocked" });
  await world.clock.advance(10_000);
  assert.deepEqual(await select(world, { workflow: "pack", state: "done" }), []);
  const runs = [{ id: "p", mark: world.runRecord("p", "pack").ended }];
  assert.equal((await ask(world, { workflow: "pack", action: "delete", runs })).skipped, 1);
  await node.run().resume();
  assert.equal(await world.until(node.run().result()), "packed");
  assert.equal((await ask(world, { workflow: "pack", action: "delete", runs })).done, 1);
});

test("the deletion of many runs needs force for those that have undone a step", async () => {
  await using world = new WorkflowWorld();
  const node = await world.node(async (undoes, flow) => {
    await flow.step("charge", () => {}, undoes ? { undo() {} } : {});
    throw new MuonError("not_found", "Sold out");
  }, { reuseId: true });
  for (const id of ["u1", "u2", "plain"]) await node.run(id).start(id !== "plain");
  await world.clock.advance(0);
  const remove = async (force?) =>
    ask(world, { action: "delete", force, runs: await select(world, { state: "failed" }) });
  const { done, refused } = await remove();
  assert.deepEqual([done, refused.length, refused[0].ids], [1, 1, ["u1", "u2"]]);
  assert.match(refused[0].reason, /has run the undo of "charge".*--force$/);
  assert.deepEqual([(await remove(true)).done, world.keys("run")], [2, []]);
});

const manySteps = async (_, flow) => {
  for (let step = 0; step < 60; step++) await flow.step(`step ${step}`, () => {});
};

test("a list by age has no run that has not ended, and a list without it has", async () => {
  await using world = new WorkflowWorld();
  const node = await world.node((ms, flow) => flow.sleep("nap", ms));
  await node.run("ended").start(0);
  await node.run("waits").start(1e9);
  await world.clock.advance(1_000);
  const ids = async (filter) => (await ask(world, { action: "list", ...filter })).runs.map(({ id }) => id);
  assert.deepEqual([await ids({ olderThan: 0 }), await ids({})], [["ended"], ["ended", "waits"]]);
});

test("a filter leaves a run that changes just before its deletion", async () => {
  await using world = new WorkflowWorld();
  const node = await world.node(() => {});
  await node.run().start();
  await world.clock.advance(0);
  const runs = await select(world, { state: "done" });
  node.around = (perform, { name }) => {
    if (name === "commit") world.changeRunRecord({ rewrites: 1 });
    return perform();
  };
  assert.deepEqual(await ask(world, { action: "delete", runs }), { done: 0, skipped: 1, refused: [] });
  assert.equal(world.journalEntries().length, 2);
});

test("the nodes finish a deletion that has failed halfway, whatever the retention is", async () => {
  await using world = new WorkflowWorld();
  const node = await world.node(manySteps, { retention: Infinity });
  await node.run().start();
  await world.clock.advance(0);
  const runs = await select(world, { state: "done" });
  let commits = 0;
  node.around = (perform, { name }) =>
    name === "commit" && ++commits > 1 ? Promise.reject(new MuonError("internal", "no disk")) : perform();
  await ask(world, { action: "delete", runs }).catch(() => {});
  assert.notDeepEqual(world.keys("log/"), []);
  node.around = (perform) => perform();
  await world.clock.advance(60_000);
  assert.deepEqual(world.keys(), []);
});

test("the retention deletes a journal that needs several commits", async () => {
  await using world = new WorkflowWorld();
  const node = await world.node(manySteps, { retention: 5_000 });
  await node.run().start();
  await world.clock.advance(5_000);
  assert.deepEqual(world.keys(), []);
});
