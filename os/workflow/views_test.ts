import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../mod.ts";
import { debugAsOwner } from "../../tests/support/owner_debug.ts";
import { DAY, MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { reportProgress } from "../mod.ts";
import { joinResponseMessages } from "./inspect/messages.ts";
import { recordedValuesOf } from "./inspect/values.ts";
import { repairRuns } from "./restore/repair.ts";
import { WorkflowKeys } from "./store/keys.ts";
import { RunStore } from "./store/run_store.ts";
import { stores } from "../kv/stores.ts";

const signals = { go: z.void() };
const soldOut = () => assert.fail(new MuonError("not_found", "sold out"));
const viewOf = async (world, run, ms) => (await world.status(run, ms)).view;
const writesOfViews = ({ operations }) =>
  operations.filter(({ steps }) => steps?.some(({ key }) => key.includes("/view/"))).length;

describe("callers get the view", () => {
  test("during a step, during a wait and after the end, beside the progress, until the run is deleted", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (_, flow) => {
      flow.show("paying");
      await flow.step("pay", (ctx) => (reportProgress(ctx, 50), world.sleep(MINUTE)));
      flow.show("waiting");
      await flow.wait("go", "go");
      flow.show("shipped");
    }, { signals });
    await run().start();
    const { view, progress } = await world.status(run(), 1_000);
    assert.deepEqual([view, progress, await viewOf(world, run(), DAY)], ["paying", 50, "waiting"]);
    await run().send("go");
    const ended = await world.status(run());
    assert.deepEqual([ended.state, ended.view], ["done", "shipped"]);
    assert.deepEqual(world.journalEntries().map(({ kind }) => kind), ["start", "ok", "open", "ok", "end"]);
    await world.clock.advance(31 * DAY);
    assert.deepEqual(world.keys(), []);
  });

  test("from watch, with each change", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (_, flow) => {
      for (const count of [1n, 2n]) {
        flow.show({ count });
        await flow.sleep(`${count}`, MINUTE);
      }
      flow.show({ count: 3n });
    });
    await run().start();
    await world.clock.advance(0);
    const updates = await world.until(Array.fromAsync(run().watch()));
    assert.deepEqual([...new Set(updates.map(({ view }) => view.count))], [1n, 2n, 3n]);
    assert.equal(updates.at(-1).state, "done");
  });

  test("of a run that has failed, and over a restart until the next show", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (round, flow) => {
      await flow.sleep("a", MINUTE);
      flow.show(`round ${round}`);
      if (round === 2) soldOut();
      await flow.step("b", () => {});
      await flow.step("c", () => {});
      return flow.restart(2);
    });
    await run().start(1);
    assert.equal(await viewOf(world, run(), MINUTE + 1), "round 1");
    const { state, view } = await world.status(run(), MINUTE);
    assert.deepEqual([state, view], ["failed", "round 2"]);
  });

  test("as its schema returns it, also if that is async", async () => {
    await using world = new WorkflowWorld();
    const view = z.object({ at: z.date() }).refine(() => Promise.resolve(true));
    const { run } = await world.node((_, flow) => flow.show({ at: new Date(1), secret() {} }), { view });
    await run().start();
    assert.deepEqual(await viewOf(world, run()), { at: new Date(1) });
  });

  test("as it was when the method went on, even if the method changes the object later", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (_, flow) => {
      const items = ["shown"];
      flow.show(items);
      await flow.step("a", () => {});
      items.push("hidden");
    });
    await run().start();
    assert.deepEqual(await viewOf(world, run()), ["shown"]);
  });
});

test("a view of 200 kB is written only when it changes, and never into the run record", async () => {
  const commits = [];
  for (const shows of [false, true]) {
    await using world = new WorkflowWorld();
    const node = await world.node(async (_, flow) => {
      for (let n = 0; n < 10; n++) {
        if (shows) flow.show(new Uint8Array(200_000));
        await (n % 2 === 0 ? flow.sleep(`${n}`, MINUTE) : flow.step(`${n}`, () => {}));
      }
    });
    await node.run().start();
    assert.equal(await world.state(node.run(), DAY), "done");
    assert.equal(writesOfViews(node), Number(shows));
    assert.ok(world.memory.list("muon.flow/run/")[0].value.length < 500);
    commits.push(node.operations.filter(({ name }) => name === "commit").length);
  }
  assert.equal(commits[1], commits[0]);
});

describe("no earlier view comes back", () => {
  const method = ({ showsLater = true, step = "b" } = {}) => async (_, flow) => {
    flow.show("first");
    await flow.step("a", () => {});
    await flow.step(step, () => {});
    if (showsLater) flow.show("later");
    for (const n of [1, 2, 3]) await flow.wait(`${n}`, "go");
  };

  for (
    const [what, code] of [
      ["in a replay", {}],
      ["on a node whose code lacks a show", { showsLater: false }],
      ["on a node whose code does not fit the journal", { step: "other" }],
    ]
  ) {
    test(what, async () => {
      await using world = new WorkflowWorld();
      const before = await world.node(method(), { signals });
      await before.run().start();
      await world.clock.advance(0);
      await before.stop();
      const node = await world.node(method(code), { signals });
      await node.run().send("go");
      assert.deepEqual([await viewOf(world, node.run()), writesOfViews(node)], ["later", 0]);
    });
  }

  test("and a new show needs no new version", async () => {
    await using world = new WorkflowWorld();
    const before = await world.node(method({ showsLater: false }), { signals });
    await before.run().start();
    await world.clock.advance(0);
    await before.stop();
    const { run } = await world.node(method(), { signals });
    await run().send("go");
    const { state, view } = await world.status(run());
    assert.deepEqual([state, view], ["waiting", "later"]);
  });
});

test("a deploy that changes the latest view replaces it when the run continues", async () => {
  await using world = new WorkflowWorld();
  const showing = (view) => (_, flow) => (flow.show(view), flow.sleep("a", MINUTE));
  const before = await world.node(showing("old"));
  await before.run().start();
  await world.clock.advance(0);
  await before.stop();
  assert.equal(await viewOf(world, (await world.node(showing("new"))).run(), MINUTE), "new");
});

test("a retry shows the view of the method that goes on", async () => {
  await using world = new WorkflowWorld();
  let isFixed = false;
  const { run } = await world.node(async (_, flow) => {
    flow.show("packing");
    await flow.step("pack", () => isFixed ? world.sleep(MINUTE) : soldOut()).catch((error) => {
      flow.show("failed");
      throw error;
    });
  });
  await run().start();
  assert.equal(await viewOf(world, run()), "failed");
  isFixed = true;
  await run().retry();
  assert.equal(await viewOf(world, run(), 1), "packing");
  await world.clock.advance(MINUTE);
});

for (
  const [mistake, method, reason] of [
    ["does not fit its schema", (_, flow) => flow.show(7), /view of order/],
    ["is too large", (_, flow) => flow.show("x".repeat(300_000)), /view of order cannot be recorded/],
    ["is shown in a step", (_, flow) => flow.step("a", () => flow.show("a")), /a step may not use flow/],
  ]
) {
  test(`a view that ${mistake} blocks the run`, async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(method, { view: z.string() });
    await run().start();
    const status = await world.status(run());
    assert.deepEqual([status.state, status.view], ["blocked", undefined]);
    assert.match(status.reason, reason);
  });
}

test("operators see the view only among the values of a run", async () => {
  await using world = new WorkflowWorld();
  const { run } = await world.node((_, flow) => (flow.show("private"), flow.sleep("a", DAY)));
  await run().start();
  await world.clock.advance(0);
  const ask = async (request) =>
    await joinResponseMessages(
      await debugAsOwner(world, "Debug.Workflows", { workflow: "order", ...request }),
    );
  assert.doesNotMatch(
    JSON.stringify([await ask({ action: "list" }), await ask({ action: "show", id: "1" })]),
    /private/,
  );
  const { kind, value } = recordedValuesOf(await ask({ action: "export", id: "1" })).at(-1);
  assert.deepEqual([kind, value], ["view", "private"]);
});

test("a restore repairs a view from another moment, and removes one without a run", async () => {
  await using world = new WorkflowWorld();
  const { run, service } = await world.node(async (_, flow) => {
    for (const n of [1, 2]) {
      flow.show(n);
      await flow.wait(`${n}`, "go");
    }
  }, { signals });
  await run().start();
  await world.clock.advance(0);
  const [{ key, value }] = world.memory.list("muon.flow/view/");
  await run().send("go");
  await world.clock.advance(0);
  const runs = new RunStore(service.use(stores).of("muon.flow"), new WorkflowKeys("shop", "order"));
  const repair = () =>
    repairRuns(runs, { now: world.clock.wall(), signal: new AbortController().signal, onLoss: assert.fail });
  assert.equal(await repair(), 0);
  world.memory.commit([{ key, value }, { key: `${key}0`, value }]);
  await repair();
  assert.deepEqual([await viewOf(world, run(), 1_000), world.keys("view")], [2, ["view/1"]]);
});
