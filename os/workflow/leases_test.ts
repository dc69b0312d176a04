import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { away, MINUTE, never, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";

const reachable = (perform) => perform();

describe("a stop that runs out of time", () => {
  test("hands its runs over within a second, and never counts as a takeover", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const begun = [];
    const method = (_, flow) =>
      flow.step("encode", () => (begun.push(flow.id), never()), { timeout: Infinity });
    const start = () => world.node(method, {}, { stopTimeout: 300 });
    let node = await start();
    for (const id of "abc") await node.run(id).start();
    for (let deploys = 0; deploys < 5; deploys++) {
      await world.clock.advance(1_000);
      assert.deepEqual([begun.splice(0).sort(), world.runRecord("a").takeovers], [
        ["a", "b", "c"],
        undefined,
      ]);
      const next = await start();
      await node.stop();
      node = next;
    }
    assert.deepEqual(world.journalEntries("a").map(({ kind }) => kind), ["start"]);
  });

  test("hands over a run whose undo is running", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const method = (undo) => (_, flow) =>
      flow.step("a", () => {}, { undo }).then(() => flow.sleep("s", MINUTE));
    const first = await world.node(method(never), {}, { stopTimeout: 300 });
    await first.run().start();
    await world.clock.advance(0);
    await first.run().cancel();
    await world.clock.advance(0);
    await first.stop();
    const { run } = await world.node(method(() => {}));
    assert.equal(await world.state(run(), 1_000), "canceled");
  });

  test("waits only a second for a store that does not respond", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node((_, flow) => flow.step("a", never), {}, { stopTimeout: 300 });
    await node.run().start();
    await world.clock.advance(0);
    node.around = never;
    const began = world.clock.now();
    await node.stop();
    assert.ok(world.clock.now() - began < 2_000);
    assert.notEqual(world.runRecord().owner, undefined);
  });
});

describe("an outage of the store that outlasts the lease", () => {
  /** Lets the store be away for 20 s while a step runs. Returns the nodes that have begun the step, and the takeovers. */
  async function outage(work) {
    await using world = new WorkflowWorld({ polls: true });
    const begun = [];
    const method = (name) => (_, flow) => flow.step("a", (ctx) => (begun.push(name), work(world, ctx)));
    const [owner, other] = [await world.node(method("owner")), await world.node(method("other"))];
    await owner.run().start();
    await world.clock.advance(0);
    owner.around = other.around = away;
    await world.clock.advance(20_000);
    // The other node is the first to reach the store again.
    other.around = reachable;
    await world.clock.advance(700);
    owner.around = reachable;
    const output = await world.until(owner.run().result());
    assert.deepEqual(world.journalEntries().map(({ kind }) => kind), ["start", "ok", "end"]);
    assert.equal(world.logged(/cannot record a run/).length, 1);
    return { begun, output };
  }

  for (const ms of [1_000, 5_000, 15_000, 30_000]) {
    test(`does not repeat a step of ${ms} ms`, async () => {
      const result = await outage((world) => world.sleep(ms).then(() => "whole"));
      assert.deepEqual(result, { begun: ["owner"], output: "whole" });
    });
  }

  for (const ms of [0, 15_000]) {
    test(`aborts a step that uses its signal after ${ms} ms, and records only its repetition`, async () => {
      const result = await outage(async (world, ctx) => {
        await world.sleep(ms);
        return await world.sleep(12_000, ctx.signal).then(() => "whole", () => "part");
      });
      assert.deepEqual(result, { begun: ["owner", "owner"], output: "whole" });
    });
  }

  test("does not abort a step that first uses its signal after the outage", async () => {
    const result = await outage((world, ctx) => world.sleep(25_000).then(() => ctx.signal.aborted));
    assert.deepEqual(result, { begun: ["owner"], output: false });
  });

  test("lets the former owner record nothing if only that node was cut off", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const method = (name) => (_, flow) => flow.step("a", () => world.sleep(5_000).then(() => name));
    const [owner, other] = [await world.node(method("owner")), await world.node(method("other"))];
    await owner.run().start();
    await world.clock.advance(0);
    owner.cut();
    await world.clock.advance(12_000);
    owner.around = reachable;
    assert.equal(await world.until(other.run().result()), "other");
    assert.equal(world.logged(/raise the option lease/).length, 1);
  });
});

describe("the lease", () => {
  for (
    const [lease, expected] of [
      [40_000, [40_000, 40_000, 80_000, 160_000, 300_000, 300_000]],
      [400_000, [400_000, 400_000, 400_000]],
    ]
  ) {
    test(`of ${lease} ms doubles from the second takeover in a row, up to five minutes`, async () => {
      await using world = new WorkflowWorld();
      const leases = [];
      while (leases.length < expected.length) {
        const node = await world.node((_, flow) => flow.step("a", never), { lease }, { stopTimeout: 0 });
        await node.run().start();
        await world.clock.advance(0);
        leases.push(world.runRecord().due - world.clock.wall());
        node.cut();
        await node.stop();
        await world.clock.advance(leases.at(-1));
      }
      assert.deepEqual(leases, expected);
    });
  }

  test("is renewed as often as usual when it has grown, so a cancellation arrives in time", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const method = (_, flow) => flow.step("a", (ctx) => world.sleep(MINUTE, ctx.signal));
    const first = await world.node(method);
    await first.run().start();
    await world.clock.advance(0);
    first.cut();
    world.changeRunRecord({ takeovers: 4 });
    await world.node(method);
    await world.clock.advance(15_000);
    assert.ok(world.runRecord().due - world.clock.wall() > 150_000);
    await (await world.node(method)).run().cancel();
    await world.clock.advance(3_400);
    assert.equal(world.runRecord().state, "canceled");
  });
});
