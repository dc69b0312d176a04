// test: very heavy
import { withOrigin } from "../../runtime/base/model/errors.ts";
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../mod.ts";
import { away, MINUTE, never, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { encode } from "./replay/journal_entries.ts";

const LOG = "muon.flow/log/shop/order/1/";

/** Returns a method with the steps a, b and c. Each notes its node in `done`, and returns the node's name. */
function threeSteps(done, node, work = () => {}) {
  return async (_, flow) => {
    const outputs = [];
    for (const name of "abc") {
      outputs.push(
        await flow.step(name, async (ctx) => (done.push(`${node} ${name}`), await work(name, ctx), node)),
      );
    }
    return outputs.join();
  };
}

/** The store of a crashed node. Unlike a node that is cut off, that node does not keep asking. */
function dead() {
  return away().catch((error) => Promise.reject(withOrigin(error, { isFinal: true })));
}

/** Lets `change` perform the commit with a number, counted from 1. */
function atCommit(node, number, change) {
  let commits = 0;
  node.around = (perform, { name }) =>
    name === "commit" && ++commits === number ? change(perform) : perform();
}

describe("a crash before and after each commit of an order", () => {
  const signals = { delivered: z.void() };
  for (
    const [isDelivered, commits, expected] of [[true, 11, ["charge", "review"]], [false, 8, [
      "charge",
      "refund",
    ]]]
  ) {
    test(`changes nothing in its ${expected.join(" and ")}`, async () => {
      for (let crashAt = 2; crashAt < 2 * commits + 4; crashAt++) {
        await using world = new WorkflowWorld();
        const effects = new Map();
        const method = async (_, flow) => {
          const undo = (_ctx, _output, { key }) => void effects.set(key, "refund");
          await flow.step("charge", (_, { key }) => void effects.set(key, "charge"), { undo });
          if (!await flow.wait("delivery", "delivered", { timeout: MINUTE })) {
            throw new MuonError("not_found", "lost");
          }
          await flow.sleep("before review", 1_000);
          await flow.step("review", (_, { key }) => void effects.set(key, "review"));
        };
        const play = async ({ run }) => {
          await run().start(undefined, { idempotencyKey: "start" });
          await world.clock.advance(100);
          if (isDelivered) await run().send("delivered", undefined, { idempotencyKey: "k" });
          return await world.state(run(), 2 * MINUTE);
        };
        const doomed = await world.node(method, { signals });
        let hasCrashed = false;
        atCommit(doomed, Math.floor(crashAt / 2), async (perform) => {
          if (crashAt % 2 === 1) await perform();
          doomed.around = dead;
          hasCrashed = true;
          return dead();
        });
        await play(doomed).catch(() => {});
        assert.equal(hasCrashed, crashAt < 2 * commits + 2, `commit ${crashAt / 2}`);
        const state = await play(await world.node(method, { signals }));
        assert.deepEqual(
          [state, [...effects.values()]],
          [isDelivered ? "done" : "failed", expected],
          `${crashAt / 2}`,
        );
        assert.equal(world.keys("due").length, 1);
      }
    });
  }
});

describe("another node", () => {
  test("takes over when the lease has ended, and the cut-off node has aborted its step by then", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const done = [];
    let signal;
    const first = await world.node(
      threeSteps(done, "x", (name, ctx) => name === "b" && (signal = ctx.signal, never())),
    );
    const { run } = await world.node(threeSteps(done, "y"));
    await first.run().start();
    await world.clock.advance(0);
    first.cut();
    await world.clock.advance(9_000);
    assert.equal(signal.aborted, false);
    assert.deepEqual([await world.state(run(), 999), signal.aborted], ["running", true]);
    assert.equal(await world.state(run(), 1), "done");
    assert.deepEqual(done, ["x a", "x b", "y b", "y c"]);
    assert.equal(world.logged(/cannot look for due runs/).length, 1);
  });

  test("takes over within a second of a stop, which waits for the running step and begins no other", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const done = [];
    const first = await world.node(threeSteps(done, "x", () => world.sleep(300)));
    const { run } = await world.node(threeSteps(done, "y"));
    await first.run().start();
    await world.clock.advance(0);
    await first.stop();
    assert.deepEqual([world.runRecord().state, world.runRecord().owner], ["running", undefined]);
    assert.deepEqual([await world.state(run(), 1_000), done], ["done", ["x a", "y b", "y c"]]);
  });

  test("takes over a step that outlasts the stop, and that attempt does not count", async () => {
    await using world = new WorkflowWorld({ polls: true });
    let signal;
    const first = await world.node(
      threeSteps([], "x", (_, ctx) => world.sleep(MINUTE, signal = ctx.signal)),
      {},
      {
        stopTimeout: 500,
      },
    );
    const { run } = await world.node(threeSteps([], "y"));
    await first.run().start();
    await world.clock.advance(0);
    await first.stop();
    assert.equal(signal.aborted, true);
    assert.equal(await world.until(run().result()), "y,y,y");
    assert.deepEqual(world.journalEntries().filter(({ kind }) => kind === "retry"), []);
  });

  test("is the only one to record, if the former owner comes back", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const done = [];
    const first = await world.node(threeSteps(done, "x", () => world.sleep(1_500)));
    const { run } = await world.node(threeSteps(done, "y", () => world.sleep(1_000)));
    await first.run().start();
    await world.clock.advance(0);
    world.clock.jump(10_000);
    assert.equal(await world.until(run().result()), "y,y,y");
    assert.deepEqual(done, ["x a", "y a", "y b", "y c"]);
    assert.equal(world.logged(/taken over/).length, 1);
  });

  test("is the only one to begin a step, if the former owner reads the success of an old commit", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const done = [];
    const first = await world.node(threeSteps(done, "x"));
    const { run } = await world.node(threeSteps(done, "y"));
    atCommit(first, 2, async (perform) => {
      const revision = await perform();
      world.clock.jump(9_000);
      await world.sleep(1_500);
      return revision;
    });
    await first.run().start();
    assert.deepEqual([await world.state(run(), 5_000), done], ["done", ["x a", "y b", "y c"]]);
  });

  test("gets the due runs of a node that is not ready", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const method = (node) => (_, flow) => flow.sleep("s", 5_000).then(() => flow.step("a", () => node));
    let isReady = true;
    const first = await world.node(method("x"), {}, { checks: { db: () => assert.ok(isReady) } });
    const second = await world.node(method("y"));
    second.around = async (perform) => (await world.sleep(50), perform());
    await first.run().start();
    isReady = false;
    await world.clock.advance(10_000);
    assert.equal(await world.until(second.run().result()), "y");
  });
});

describe("the store", () => {
  for (const isApplied of [true, false]) {
    test(`may lose the ${isApplied ? "response" : "request"} of a commit, and no step is repeated`, async () => {
      for (const commit of [2, 3, 5]) {
        await using world = new WorkflowWorld();
        const done = [];
        const node = await world.node(threeSteps(done, "x"));
        atCommit(node, commit, async (perform) => (isApplied && await perform(), away()));
        await node.run().start();
        assert.deepEqual([await world.state(node.run(), 200), done, world.journalEntries().length], ["done", [
          "x a",
          "x b",
          "x c",
        ], 5]);
      }
    });
  }

  test("may lose the last facts in a failover: their steps run again, and the journal has no gap", async () => {
    await using world = new WorkflowWorld();
    const done = [];
    const node = await world.node(threeSteps(done, "x"));
    atCommit(node, 4, (perform) => (world.memory.commit([{ key: `${LOG}000002`, value: null }]), perform()));
    await node.run().start();
    assert.deepEqual([await world.state(node.run(), 10_000), done], ["done", [
      "x a",
      "x b",
      "x c",
      "x b",
      "x c",
    ]]);
    assert.equal(world.logged(/not what this node has written/).length, 1);
  });

  test("may have a fact that the owner has not written, and then the method gets that fact", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node(threeSteps([], "x"));
    atCommit(node, 3, (perform) => {
      world.memory.commit([{
        key: `${LOG}000002`,
        value: encode([{ ...world.journalEntries()[1], name: "b", value: encode("y") }]),
      }]);
      return perform();
    });
    await node.run().start();
    assert.equal(await world.until(node.run().result()), "x,y,x");
  });

  test("may be away while a run is due, which is then tried once a second", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node((_, flow) => flow.sleep("s", 1_000));
    await node.run().start();
    await world.clock.advance(0);
    node.around = (perform, { name }) => name === "commit" ? away() : perform();
    await world.clock.advance(15_500);
    assert.equal(world.logged(/cannot continue a run now/).length, 15);
    node.around = (perform) => perform();
    assert.equal(await world.state(node.run(), 500), "done");
  });

  for (
    const [what, entries, value] of [
      ["a missing entry", [1], null],
      ["no entry", [0, 1, 2], null],
      ["bytes that are no CBOR", [1], Uint8Array.of(0xff)],
      ["a value that is no list", [1], encode(1)],
    ]
  ) {
    test(`blocks a run whose journal has ${what}`, async () => {
      await using world = new WorkflowWorld();
      const { run } = await world.node((_, flow) =>
        flow.step("a", () => {}).then(() => flow.sleep("s", 1_000))
      );
      await run().start();
      await world.clock.advance(0);
      world.memory.commit(entries.map((index) => ({ key: `${LOG}00000${index}`, value })));
      const { state, reason } = await world.status(run(), 1_000);
      assert.deepEqual([state, reason], [
        "blocked",
        `Entry ${entries[0]} of the journal is missing or damaged`,
      ]);
    });
  }

  test("may have due keys that disagree with their heads, and they are mended", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const { run } = await world.node((_, flow) => flow.sleep("s", 2 * MINUTE));
    await run().start();
    await world.clock.advance(MINUTE);
    const right = world.keys("due");
    world.memory.commit([
      { key: world.memory.list("muon.flow/due/")[0].key, value: null },
      ...["1", "gone"].map((id) => ({
        key: `muon.flow/due/shop/order/0000000000000005/${id}`,
        value: encode(1),
      })),
    ]);
    await world.clock.advance(30_000);
    assert.deepEqual(world.keys("due"), right);
    assert.equal(await world.state(run(), 30_000), "done");
  });

  test("is read once a second while runs wait, and only around the present time", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const node = await world.node((_, flow) => flow.sleep("s", 60 * MINUTE));
    for (let id = 0; id < 100; id++) await node.run(`${id}`).start();
    await world.clock.advance(1_000);
    node.operations.length = 0;
    await world.clock.advance(30_000);
    const spans = node.operations.filter(({ key }) => key !== "muon.flow/ready").map(({ range }) =>
      range.before.split("/").at(-2) - range.after.split("/").at(-2)
    );
    assert.deepEqual([spans.length, spans.filter((ms) => ms > 13_000).length], [30, 1]);
  });
});

describe("a node", () => {
  for (const polls of [false, true]) {
    test(`works on as many runs as its concurrency, the oldest first${polls ? ", on a store that is polled" : ""}`, async () => {
      await using world = new WorkflowWorld({ polls });
      const began = world.clock.now();
      const times = [];
      const { run } = await world.node(
        (_, flow) =>
          flow.step("a", () => (times.push(`${flow.id} ${world.clock.now() - began}`), world.sleep(1_700))),
        { concurrency: 2 },
      );
      for (const id of "abcde") await run(id).start();
      await world.clock.advance(10_000);
      assert.deepEqual(times, ["a 0", "b 0", "c 1700", "d 1700", "e 3400"]);
    });
  }

  test("gives a free slot to a run that has waited, and to new runs again once none waits", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const order = [];
    const node = await world.node(
      (_, flow) => flow.step("a", () => (order.push(flow.id), world.sleep(100))),
      { concurrency: 1 },
    );
    node.around = async (perform, { key }) => (key.includes("/due/") && await world.sleep(20), perform());
    for (const id of ["first", "waiting"]) await node.run(id).start();
    await world.clock.advance(110);
    await node.run("new").start();
    await world.clock.advance(500);
    await node.run("direct").start();
    await world.clock.advance(0);
    assert.deepEqual(order, ["first", "waiting", "new", "direct"]);
  });

  test("renews its lease during a long replay", async () => {
    await using world = new WorkflowWorld();
    let replays = 0;
    const leases = [];
    const { run } = await world.node(async (_, flow) => {
      replays++;
      for (let n = 0; n < 8; n++) {
        await flow.step(`${n}`, () => {});
        if (replays === 1) continue;
        world.clock.jump(4_000);
        leases.push(world.runRecord().due - world.clock.wall());
      }
      await flow.sleep("s", 1_000);
    });
    await run().start();
    assert.deepEqual([await world.state(run(), 1_000), leases], ["done", Array(8).fill(6_000)]);
  });

  test("tries runs that have lost three nodes one at a time, and blocks a run that has lost ten", async () => {
    await using world = new WorkflowWorld();
    const tried = [];
    let node;
    let isMended = false;
    const method = async (_, flow) => {
      await flow.step("a", async () => {
        tried.push(flow.id);
        await world.sleep(flow.id === "killer" ? 100 : 200);
        if (flow.id === "killer" && !isMended) node.cut();
      });
    };
    node = await world.node(method);
    for (const id of ["killer", "other"]) await node.run(id).start();
    const rounds = [];
    for (let deaths = 0; deaths < 10; deaths++) {
      await world.clock.advance(11_000);
      rounds.push(tried.splice(0).join(" "));
      await node.stop();
      await world.clock.advance(5 * MINUTE); // The longest lease after takeovers.
      node = await world.node(method);
    }
    assert.deepEqual(rounds, [
      ...Array(3).fill("killer other"),
      "killer",
      "other killer",
      ...Array(5).fill("killer"),
    ]);
    const { state, reason } = await world.status(node.run("killer"), 120 * MINUTE);
    assert.deepEqual([state, await world.state(node.run("other")), tried], ["blocked", "done", []]);
    assert.match(reason, /^10 nodes in a row/);
    isMended = true;
    await node.run("killer").resume();
    assert.equal(await world.state(node.run("killer"), 100), "done");
  });

  test("counts only takeovers without a new fact", async () => {
    await using world = new WorkflowWorld();
    const method = (last) => threeSteps([], "x", (name) => name === last && never());
    const takeovers = [];
    for (const last of "aabb") {
      const node = await world.node(method(last));
      await node.run().start();
      takeovers.push(world.runRecord().takeovers);
      node.cut();
      await world.clock.advance(11_000);
    }
    assert.deepEqual(takeovers, [undefined, 1, undefined, 1]);
  });
});
