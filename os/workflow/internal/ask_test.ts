import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { type Context, Method, MuonError, Service } from "../../../mod.ts";
import { away, DAY, MINUTE, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { race, workflowCallOf, workflows } from "../../mod.ts";

const signals = { bid: z.number(), other: z.void() };
const refused = { status: "failed_precondition" };

/** Takes bids for ever. Its view lists them. */
async function auction(_, flow) {
  const bids = [];
  for (let n = 0;; n++) {
    bids.push((await flow.wait(`bid ${n}`, "bid")).data);
    flow.show(bids);
  }
}

async function started(world, method, options = {}) {
  const node = await world.node(method, { signals, ...options });
  await node.run().start();
  await world.clock.advance(0);
  return node;
}

const takenBids = (world) => world.journalEntries().filter(({ signal }) => signal === "bid").length;

describe("an ask", () => {
  test("returns the view after its signal at once, and each node then has that view", async () => {
    await using world = new WorkflowWorld();
    const [{ run }, other] = [await started(world, auction), await world.node(auction, { signals })];
    const before = world.clock.now();
    assert.deepEqual(await run().ask("bid", 5), [5]);
    const { view, unread } = await other.run().status();
    assert.deepEqual([view, unread, world.clock.now()], [[5], [], before]);
  });

  test("gets the view of its own moment among many, from any node, and in order with send", async () => {
    await using world = new WorkflowWorld();
    const nodes = [await started(world, auction), await world.node(auction, { signals })];
    await nodes[0].run().send("bid", -1);
    const views = await world.until(
      Promise.all(Array.from({ length: 20 }, (_, n) => nodes[n % 2].run().ask("bid", n))),
    );
    views.forEach((view, n) => assert.deepEqual([view[0], view.at(-1)], [-1, n]));
    assert.equal(takenBids(world), 21);
  });

  test("is taken while a step runs beside the wait, on another node", async () => {
    await using world = new WorkflowWorld();
    const method = async (_, flow) => {
      flow.show(await race(flow, [flow.wait("stop", "bid"), flow.step("copy", () => world.sleep(MINUTE))]));
    };
    await started(world, method);
    const { run } = await world.node(method, { signals });
    assert.deepEqual(await world.until(run().ask("bid", 1, { timeout: 500 })), { signal: "bid", data: 1 });
    await world.clock.advance(MINUTE);
  });

  for (const then of ["ends", "fails", "restarts", "throws a fault", "calls a child", "shows nothing"]) {
    test(`resolves if the method then ${then}`, async () => {
      await using world = new WorkflowWorld();
      const { run } = await started(world, async (input, flow) => {
        await flow.wait("bid", "bid");
        if (then !== "shows nothing") flow.show("taken");
        if (then === "fails") throw new MuonError("not_found", "no");
        if (then === "throws a fault") throw new MuonError("unavailable", "no");
        if (then === "calls a child") await flow.call("child", "order", input);
        if (then === "restarts") return flow.restart();
      });
      assert.equal(await run().ask("bid", 1), then === "shows nothing" ? undefined : "taken");
    });
  }

  for (const way of ["a step", "the back-off of a step", "its limit"]) {
    test(`waits for a run that is in ${way}, and is withdrawn at its deadline`, async () => {
      await using world = new WorkflowWorld();
      const readyAt = world.clock.wall() + 8_000;
      const { run } = await world.node(async (isFirst, flow) => {
        if (isFirst) return await flow.sleep("first", 8_000);
        await flow.step("pay", () => {
          if (way === "a step") return world.sleep(8_000);
          assert.ok(world.clock.wall() >= readyAt);
        }, { retryAfter: () => 8_000 });
        await auction(undefined, flow);
      }, { signals, limit: { runs: 1 } });
      if (way === "its limit") await run("first").start(true);
      await run().start();
      await assert.rejects(world.until(run().ask("bid", 1)), {
        status: "deadline_exceeded",
        detail: /has not reached a wait/,
      });
      assert.deepEqual(world.runRecord().asks, []);
      assert.deepEqual(await world.until(run().ask("bid", 2, { timeout: 10_000 })), [2]);
    });
  }

  test("that expires during a slow read is late, and is not refused by a run that waits by then", async () => {
    await using world = new WorkflowWorld();
    const method = (_, flow) => flow.step("pay", () => world.sleep(4_100)).then(() => auction(_, flow));
    await started(world, method);
    const slow = await world.node(method, { signals });
    // The offer of a call with the default timeout lasts 4 s.
    const asking = assert.rejects(slow.run().ask("bid", 1), { status: "deadline_exceeded" });
    await world.clock.advance(3_000);
    const recovery = world.sleep(1_200);
    slow.around = (perform) => recovery.then(perform);
    await world.until(asking);
    assert.deepEqual([await world.state(slow.run(), MINUTE), takenBids(world)], ["waiting", 0]);
  });

  test("says at its deadline if the signal is taken, but the view is not stored yet", async () => {
    await using world = new WorkflowWorld();
    const node = await started(world, auction);
    node.around = (perform, { steps }) =>
      steps?.some(({ key }) => key.includes("/view/")) ? away() : perform();
    const asking = node.run().ask("bid", 1, { idempotencyKey: "k" });
    await assert.rejects(world.until(asking), {
      status: "deadline_exceeded",
      detail: /has taken the signal/,
    });
    node.around = (perform) => perform();
    assert.deepEqual(await world.until(node.run().ask("bid", 1, { idempotencyKey: "k" })), [1]);
  });

  test("that its caller aborts is withdrawn", async () => {
    await using world = new WorkflowWorld();
    const { run } = await started(
      world,
      (_, flow) => flow.step("pay", () => world.sleep(1_000)).then(() => auction(_, flow)),
    );
    const controller = new AbortController();
    const asking = assert.rejects(run().ask("bid", 1, { signal: controller.signal }), { status: "canceled" });
    await world.clock.advance(100);
    controller.abort();
    await asking;
    assert.deepEqual([await world.state(run(), MINUTE), takenBids(world)], ["waiting", 0]);
  });

  test("goes on at another node when its node stops", async () => {
    await using world = new WorkflowWorld();
    const method = (_, flow) => flow.step("pay", () => world.sleep(1_000)).then(() => auction(_, flow));
    const owner = await started(world, method);
    const stopping = await world.node(method, { signals });
    const asking = assert.rejects(stopping.run().ask("bid", 1, { idempotencyKey: "k", retries: 0 }), {
      status: "unavailable",
    });
    await world.clock.advance(100);
    await stopping.stop();
    await asking;
    assert.deepEqual(await world.until(owner.run().ask("bid", 1, { idempotencyKey: "k" })), [1]);
  });
});

describe("an ask is refused, and nothing is stored, if the run", () => {
  for (
    const [what, method, detail] of [
      [
        "waits for another signal",
        (_, flow) => flow.wait("other", "other"),
        /does not wait for the signal bid/,
      ],
      ["sleeps", (_, flow) => flow.sleep("a", DAY), /does not wait/],
      [
        "waits for a child",
        (isChild, flow) => isChild ? flow.sleep("a", DAY) : flow.call("a", "order", true),
        /does not wait/,
      ],
      ["is blocked", () => assert.fail("a bug"), /is blocked/],
      ["is done", () => {}, /is done/],
    ]
  ) {
    test(what, async () => {
      await using world = new WorkflowWorld();
      const { run, operations } = await started(world, method);
      operations.length = 0;
      await assert.rejects(run().ask("bid", 1), { ...refused, detail });
      assert.deepEqual(operations.filter(({ name }) => name === "commit"), []);
    });
  }

  test("does not exist, or the data does not fit", async () => {
    await using world = new WorkflowWorld();
    const { run } = await started(world, auction);
    await assert.rejects(run("2").ask("bid", 1), { status: "not_found" });
    await assert.rejects(run().ask("bid", "one"), { status: "invalid_argument" });
  });
});

describe("an ask is never taken by a later wait", () => {
  const method = (world) => async (_, flow) => {
    await flow.step("pay", () => world.sleep(1_000));
    await flow.sleep("short", 1);
    await auction(_, flow);
  };

  test("if the run first waits for something else", async () => {
    await using world = new WorkflowWorld();
    await started(world, method(world));
    const { run } = await world.node(method(world), { signals });
    await assert.rejects(world.until(run().ask("bid", 1)), refused);
    await world.clock.advance(2 * MINUTE);
    assert.deepEqual([takenBids(world), world.keys("ask"), world.keys("in")], [0, [], []]);
  });

  test("if the run is canceled first", async () => {
    await using world = new WorkflowWorld();
    const { run } = await started(world, method(world));
    const asking = assert.rejects(run().ask("bid", 1), { ...refused, detail: /is canceled/ });
    await world.clock.advance(10);
    await run().cancel();
    await world.until(asking);
  });

  test("if the wait has timed out while no node could work", async () => {
    await using world = new WorkflowWorld();
    const node = await started(world, async (_, flow) => {
      await flow.wait("first", "bid", { timeout: 1_000 });
      await flow.sleep("ship", DAY);
    });
    node.around = (perform, { name }) => name === "list" ? away() : perform();
    await world.clock.advance(2_000);
    node.around = (perform) => perform();
    await assert.rejects(world.until(node.run().ask("bid", 1)), refused);
  });

  test("if its node has died, and its deadline has passed", async () => {
    await using world = new WorkflowWorld();
    const slow = (_, flow) => flow.step("pay", () => world.sleep(6_000)).then(() => auction(_, flow));
    await started(world, slow);
    const dying = await world.node(slow, { signals });
    const asking = assert.rejects(dying.run().ask("bid", 1));
    await world.clock.advance(10);
    dying.cut();
    await world.until(asking);
    await world.clock.advance(MINUTE);
    assert.deepEqual([takenBids(world), world.runRecord().asks], [0, undefined]);
  });

  test("if the store has lost its data", async () => {
    await using world = new WorkflowWorld();
    const { run } = await started(
      world,
      (_, flow) => flow.step("pay", () => world.sleep(1_000)).then(() => auction(_, flow)),
    );
    const asking = assert.rejects(run().ask("bid", 1), refused);
    await world.clock.advance(10);
    world.memory.commit([{ key: world.memory.list("muon.flow/ask/")[0].key, value: null }]);
    await world.until(asking);
    assert.deepEqual(await run().ask("bid", 2), [2]);
  });
});

describe("a repeat with the same key", () => {
  const key = { idempotencyKey: "k" };

  test("is not taken twice, also at the same time, and succeeds after the end", async () => {
    await using world = new WorkflowWorld();
    const { run } = await started(world, auction);
    assert.deepEqual(await world.until(Promise.all([run().ask("bid", 1, key), run().ask("bid", 1, key)])), [[
      1,
    ], [1]]);
    await run().ask("bid", 2);
    assert.deepEqual(await run().ask("bid", 1, key), [1]);
    await assert.rejects(run().ask("bid", 3, key), { status: "invalid_argument" });
    await run().cancel();
    await world.clock.advance(DAY);
    assert.deepEqual([await run().ask("bid", 1, key), takenBids(world)], [[1, 2], 2]);
  });

  test("keeps the offer when the first call ends", async () => {
    await using world = new WorkflowWorld();
    const { run } = await started(
      world,
      (_, flow) => flow.step("pay", () => world.sleep(3_000)).then(() => auction(_, flow)),
    );
    const first = assert.rejects(run().ask("bid", 1, { ...key, timeout: 1_000 }), {
      status: "deadline_exceeded",
    });
    await world.clock.advance(10);
    assert.deepEqual(await world.until(run().ask("bid", 1, key)), [1]);
    await first;
  });

  test("gets the view of its moment, whichever commit its node dies after", async () => {
    for (let commits = 0; commits <= 5; commits++) {
      await using world = new WorkflowWorld();
      const dying = await started(world, auction, { lease: 1_000 });
      const { run } = await world.node(auction, { signals, lease: 1_000 });
      let count = 0;
      dying.around = (perform, { name }) =>
        (name === "commit" ? count++ : count) >= commits ? away() : perform();
      void dying.run().ask("bid", 1, key).catch(() => {});
      await world.clock.advance(0);
      const views = await world.until(Promise.all([run().ask("bid", 1, key), run().ask("bid", 2)]));
      assert.deepEqual([views[0].at(-1), views[1].at(-1), takenBids(world)], [1, 2, 2], `${commits} commits`);
      await world.clock.advance(MINUTE);
    }
  });
});

describe("guards", () => {
  const refuses = (operation) => (next) => (call) =>
    workflowCallOf(call).operation === operation && !call.metadata.has("admin")
      ? assert.fail(new MuonError("permission_denied", "no"))
      : next(call);
  const admin = { metadata: { admin: "true" } };

  test("see an ask as send", async () => {
    await using world = new WorkflowWorld();
    const { run } = await started(world, auction, { interceptors: [refuses("send")] });
    await assert.rejects(run().ask("bid", 1), { status: "permission_denied" });
    assert.deepEqual(await run().ask("bid", 2, admin), [2]);
  });

  for (const level of ["workflow", "service", "process"]) {
    test(`of the ${level} that refuse status hide the view, and the signal is taken`, async () => {
      await using world = new WorkflowWorld();
      const guarded = { interceptors: [refuses("status")] };
      const { run } = await world.node(
        auction,
        { signals, ...level === "workflow" && guarded },
        level === "service" ? { service: guarded } : level === "process" ? guarded : {},
      );
      await run().start();
      assert.deepEqual([await run().ask("bid", 1), await run().ask("bid", 2, admin)], [undefined, [1, 2]]);
    });
  }

  test("that change the response of status change the view, too", async () => {
    await using world = new WorkflowWorld();
    const redacts = (next) => async (call) =>
      workflowCallOf(call).operation === "status"
        ? { ...await next(call), view: "redacted" }
        : await next(call);
    const { run } = await started(world, auction, { interceptors: [redacts] });
    assert.equal(await run().ask("bid", 1), "redacted");
  });

  test("keep the runs of accounts apart", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(auction, { signals, perAccount: true });
    await run("1", { account: "ada" }).start();
    await assert.rejects(run("1", { account: "bob" }).ask("bid", 1), { status: "not_found" });
    assert.deepEqual(await run("1", { account: "ada" }).ask("bid", 2), [2]);
  });
});

test("a method that asks passes the refusal on to its own caller, without the id of the run", async () => {
  await using world = new WorkflowWorld();
  const { mesh } = await started(world, (_, flow) => flow.sleep("a", DAY));
  @Service("front")
  class Front {
    @Method()
    bid(_: void, ctx: Context) {
      return workflows(ctx, "shop").order("1").ask("bid", 1);
    }
  }
  await world.serve((service) => service.handle(Front));
  await assert.rejects(mesh.client("front").bid(), {
    ...refused,
    detail: "The run does not wait for this signal",
  });
});
