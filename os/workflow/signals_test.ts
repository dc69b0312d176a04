import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";

const signals = { paid: z.number().transform((cents) => cents * 2), note: z.string(), stop: z.void() };

describe("a signal", () => {
  test("wakes a parked run at once on the node that takes it, with what its schema has returned", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const method = (_, flow) => flow.wait("payment", ["paid", "stop"]);
    const first = await world.node(method, { signals });
    const second = await world.node(method, { signals });
    await first.run().start();
    const { open } = await world.status(first.run(), 100);
    assert.deepEqual([open, world.keys("due")], [[{
      type: "wait",
      name: "payment",
      signals: ["paid", "stop"],
    }], []]);
    second.operations.length = 0;
    await second.run().send("paid", 5);
    assert.equal(await world.state(first.run()), "done");
    assert.deepEqual(second.operations.filter(({ key }) => key.includes("/due/")), []);
    assert.deepEqual(await first.run().result(), { signal: "paid", data: 10 });
  });

  test("is kept until its wait, and is read once and in order", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (_, flow) => {
      await flow.sleep("first", MINUTE);
      const first = await Promise.race([flow.wait("stop", "stop"), flow.wait("a", "note", { timeout: 0 })]);
      const others = await Promise.all(["b", "c"].map((name) => flow.wait(name, "note", { timeout: 0 })));
      return [first, ...others].map((got) => got?.data ?? "none");
    }, { signals });
    await run().start();
    for (const signal of [["paid", 1], ["note", "x"], ["stop"], ["note", "y"]]) await run().send(...signal);
    const { state, unread } = await world.status(run(), MINUTE - 1);
    assert.deepEqual([state, unread], ["waiting", ["paid", "note", "stop", "note"]]);
    assert.deepEqual((await world.status(run(), 1)).unread, ["paid"]);
    assert.deepEqual(await run().result(), ["x", "y", "none"]);
  });

  test("reaches a run whose step is running: at once on its node, and within a third of a lease from another", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const notes = [];
    const method = async (_, flow) => {
      void flow.step("slow", () => world.sleep(9_000));
      for (const name of "ab") notes.push((await flow.wait(name, "note")).data);
    };
    const owner = await world.node(method, { signals });
    const other = await world.node(method, { signals });
    await owner.run().start();
    await world.clock.advance(10);
    await owner.run().send("note", "near");
    await world.clock.advance(0);
    assert.deepEqual([notes, (await other.run().status()).open], [["near"], [{
      type: "step",
      name: "slow",
    }]]);
    await other.run().send("note", "far");
    await world.clock.advance(3_334);
    assert.deepEqual(notes, ["near", "far"]);
  });

  test("is noticed if it comes while its node reads the journal", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const notes = [];
    const node = await world.node(async (_, flow) => {
      const noted = flow.wait("w", "note").then(({ data }) => notes.push(data));
      await flow.step("a", (_, { attempt }) => attempt === 1 ? assert.fail() : world.sleep(2_000));
      await noted;
    }, { signals });
    await node.run().start();
    node.around = async (perform, { name, key }) => {
      if (name === "list" && key.includes("/log/")) await node.run().send("note", world.runRecord().state);
      return perform();
    };
    await world.clock.advance(1_000);
    assert.deepEqual(notes, ["running"]);
  });

  test("is acted on as soon as a full node has room", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const method = (isBusy, flow) => isBusy ? flow.step("a", () => world.sleep(100)) : flow.wait("w", "stop");
    const { run } = await world.node(method, { signals, concurrency: 1 });
    await run().start();
    await world.clock.advance(0);
    await run("busy").start(true);
    await run().send("stop");
    assert.deepEqual([await world.state(run(), 99), await world.state(run(), 1)], ["waiting", "done"]);
  });

  test("is not lost if it comes just before its run is parked", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const method = (_, flow) => flow.wait("w", "stop");
    const owner = await world.node(method, { signals });
    const other = await world.node(method, { signals });
    let commits = 0;
    owner.around = async (perform, { name }) => {
      if (name === "commit" && ++commits === 2) await other.run().send("stop");
      return perform();
    };
    await owner.run().start();
    assert.equal(await world.state(other.run()), "done");
  });

  test("wins against its timeout if it came in time, although no node could go on then", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (isBusy, flow) => {
      if (isBusy) return flow.step("busy", () => world.sleep(MINUTE));
      const wait = flow.wait("w", "note", { timeout: 1_000 });
      const winner = await Promise.race([flow.sleep("s", 500).then(() => "sleep"), wait.then(() => "wait")]);
      return [winner, (await wait)?.data ?? "timeout"];
    }, { signals, concurrency: 1 });
    const sent = { early: 100, last: 900, late: 1 };
    for (const id of Object.keys(sent)) await run(id).start();
    await world.clock.advance(0);
    await run("busy").start(true);
    for (const [id, ms] of Object.entries(sent)) {
      await world.clock.advance(ms);
      await run(id).send("note", id);
    }
    await world.clock.advance(MINUTE);
    const results = await Promise.all(Object.keys(sent).map((id) => run(id).result()));
    assert.deepEqual(results, [["wait", "early"], ["sleep", "last"], ["sleep", "timeout"]]);
  });

  test("is stored once for an idempotency key, also after the end", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) => flow.sleep("s", 1_000), { signals });
    const key = { idempotencyKey: "k" };
    await run().start();
    await Promise.all([
      run().send("note", "a", key),
      run().send("note", "a", key),
      run().send("paid", 1, key),
    ]);
    await assert.rejects(run().send("note", "b", key), { status: "invalid_argument", detail: /other data/ });
    await world.clock.advance(1_000);
    await run().send("note", "a", key);
    assert.deepEqual((await run().status()).unread, ["note", "paid"]);
    await assert.rejects(run().send("note", "a"), { status: "failed_precondition", detail: /is done/ });
  });

  test("is refused before the start, and if it is unknown, does not fit, or is too large", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) => flow.wait("w", "stop"), { signals });
    await assert.rejects(run().send("stop"), { status: "not_found", id: "muon.workflow" });
    await run().start();
    for (
      const [signal, detail] of [
        [["constructor"], /signal: must be one of paid, note, stop/],
        [["paid", "5"], /data of the signal paid does not fit/],
        [["note", "x".repeat(300_000)], /more than 262144/],
        [["note", "x", { metadata: { "idempotency-key": "k".repeat(256) } }], /1 to 255/],
      ]
    ) await assert.rejects(run().send(...signal), { status: "invalid_argument", detail });
    assert.deepEqual([await world.state(run()), world.keys("in")], ["waiting", []]);
  });

  test("whose data the store has lost blocks its run, which can still be canceled", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) => flow.sleep("s", 1_000).then(() => flow.wait("w", "stop")), {
      signals,
    });
    await run().start();
    await run().send("stop");
    world.memory.commit([{ key: world.memory.list("muon.flow/in/")[0].key, value: null }]);
    const { state, reason } = await world.status(run(), 1_000);
    assert.deepEqual([state, reason], ["blocked", 'The data of the signal "stop" is missing in the store']);
    await run().cancel();
    assert.equal(await world.state(run()), "canceled");
  });

  test("is refused if 1,000 are unread", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) => flow.wait("w", "stop"), { signals });
    await run().start();
    await world.clock.advance(0);
    world.changeRunRecord({
      inbox: Array.from({ length: 999 }, (_, n) => ({ signal: "note", digest: `${n}`, time: 0 })),
    });
    await run().send("note", "last");
    await assert.rejects(run().send("note", "more"), { status: "resource_exhausted" });
  });
});

describe("a wait that the method reaches after its date", () => {
  /** Sends a signal before the date and another after it, while a step runs. Returns what `then` returns. */
  async function reachedLate(then) {
    await using world = new WorkflowWorld();
    const timeout = new Date(world.clock.wall() + 3_000);
    const { run } = await world.node(async (_, flow) => {
      await flow.step("slow", () => world.sleep(6_000));
      return await then(async (name, options = { timeout }) => (await flow.wait(name, "bid", options))?.data);
    }, { signals: { bid: z.string() } });
    await run().start();
    await world.clock.advance(3_000);
    await run().send("bid", "in time");
    await world.clock.advance(3_000 - 1);
    await run().send("bid", "late");
    return await world.until(run().result());
  }

  test("takes only the signals that were sent in time, and leaves the others to later waits", async () => {
    const bids = await reachedLate(async (
      wait,
    ) => [await wait("a"), await wait("b"), await wait("c", { timeout: 0 })]);
    assert.deepEqual(bids, ["in time", undefined, "late"]);
  });

  test("takes no late signal after its beginning has been recorded", async () => {
    const bids = await reachedLate((wait) => Promise.all([wait("a"), wait("b"), wait("c")]));
    assert.deepEqual(bids, ["in time", undefined, undefined]);
  });
});
