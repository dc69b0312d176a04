import assert from "node:assert/strict";
import { test } from "node:test";
import { debugAsOwner } from "../../../tests/support/owner_debug.ts";
import { WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { encode } from "../replay/journal_entries.ts";
import { runIndexValueOf } from "../store/run_record.ts";

const ask = async (world, request) =>
  (await world.until(debugAsOwner(world, "Debug.Workflows", { workflow: "order", ...request })))[0];
const retention = 5_000;

/** Leaves expired runs, and behind them the run `late`, whose sleep is over. No node runs. */
async function leaveExpired(world, { count, byRelease = false }) {
  const node = await world.node((ms, flow) => ms ? flow.sleep("nap", ms) : undefined, { retention });
  await node.run("seed").start(0);
  await node.run("late").start(5_000);
  await world.clock.advance(0);
  await node.stop();
  const seed = world.memory.list("muon.flow/").filter(({ key }) => key.includes("/seed"));
  for (let n = 0; n < count; n++) {
    world.memory.commit(
      seed.map(({ key, value }) => ({
        key: key.replace("seed", `r${n}`),
        value: byRelease && key.includes("/due/") ? encode(1) : value,
      })),
    );
  }
  await world.clock.advance(60_000);
}

const isDeletion = ({ steps }) => steps?.[0].key.includes("/run/") && steps[0].value === null;

for (const byRelease of [false, true]) {
  const whose = byRelease ? "that an earlier release has ended" : "that have ended";

  test(`runs ${whose} are deleted in batches, and a due run does not wait for that`, async () => {
    await using world = new WorkflowWorld();
    await leaveExpired(world, { count: 1_000, byRelease });
    let deletedBefore;
    const node = await world.node(async (_, flow) => {
      await flow.sleep("nap", 5_000);
      deletedBefore = 1_002 - world.keys("run/").length;
    }, { retention, concurrency: 2 });
    await world.clock.advance(10_000);
    assert.ok(deletedBefore < 200, `${deletedBefore} runs were deleted first`);
    assert.deepEqual(world.keys(), []);
    assert.ok(node.operations.filter(isDeletion).length < 100);
  });

  test(`runs ${whose} count as due nowhere, and hide no live run that is due`, async () => {
    await using world = new WorkflowWorld();
    const node = await world.node(() => {}, { retention });
    node.around = (perform, { name }) => name === "commit" ? new Promise(() => {}) : perform();
    const now = Math.floor(world.clock.wall());
    const store = (id, due, fields) => {
      const head = { version: 1, due, ...fields };
      const value = byRelease ? encode(1) : runIndexValueOf(head);
      world.memory.commit([{ key: `muon.flow/due/shop/order/${`${due}`.padStart(16, "0")}/${id}`, value }]);
      world.changeRunRecord(head, id);
    };
    for (let n = 0; n < 1_500; n++) store(`r${n}`, now - 90_000, { state: "done", ended: 1 });
    assert.equal((await ask(world, { action: "summary" })).overdue, 0);
    store("live", now - 7_000, { state: "running" });
    assert.ok(Math.abs((await ask(world, { action: "summary" })).overdue - 7_000) < 500);
  });
}

test("deletion gives way to a busy node, but only while it keeps up", async () => {
  for (const endsRuns of [false, true]) {
    await using world = new WorkflowWorld();
    await leaveExpired(world, { count: 0 });
    const node = await world.node((ms, flow) => flow.step("work", () => world.sleep(ms)), { retention });
    await node.run("seed").start(0);
    await node.run("busy").start(20_000);
    await world.clock.advance(0);
    const seed = world.memory.list("muon.flow/").filter(({ key }) => key.includes("/seed"));
    for (let n = 0; n < 640; n++) {
      world.memory.commit(seed.map(({ key, value }) => ({ key: key.replace("seed", `r${n}`), value })));
    }
    node.around = async (perform, operation) => (isDeletion(operation) && await world.sleep(100), perform());
    await world.clock.advance(retention + 50);
    for (let n = 0; endsRuns && n < 700; n++) await node.run(`new${n}`).start(0);
    await world.clock.advance(1_500);
    const left = world.keys("run/shop/order/r").length;
    assert.ok(endsRuns ? left === 0 : left > 300 && left < 500, `${left} runs are left`);
    await world.clock.advance(30_000);
  }
});

test("a run whose head is damaged does not keep the runs behind it", async () => {
  await using world = new WorkflowWorld();
  await leaveExpired(world, { count: 200 });
  world.memory.commit([{ key: "muon.flow/run/shop/order/r0", value: Uint8Array.of(0xa5) }]);
  await world.node((_, flow) => flow.sleep("nap", 5_000), { retention });
  await world.clock.advance(10_000);
  assert.deepEqual(world.keys("run/"), ["run/r0"]);
});

test("a live run goes on although its due key says that it has ended", async () => {
  await using world = new WorkflowWorld();
  await leaveExpired(world, { count: 0 });
  const { key } = world.memory.list("muon.flow/due/").find(({ key }) => key.endsWith("/late"));
  world.memory.commit([{ key, value: runIndexValueOf({ version: 1, ended: 1 }) }]);
  const node = await world.node((_, flow) => flow.sleep("nap", 5_000));
  assert.equal(await world.state(node.run("late")), "done");
});

test("on a virtual clock, each run is gone exactly when its retention is over", async () => {
  await using world = new WorkflowWorld();
  const { run } = await world.node(() => {}, { retention });
  for (const id of "ab") {
    await run(id).start();
    await world.clock.advance(10);
  }
  await world.clock.advance(retention - 10);
  assert.deepEqual(world.keys("run/"), []);
});
