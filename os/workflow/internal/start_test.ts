/** What a start does, by its cause and by the run that it finds. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { createService, fetchHandler, Method, MuonError, Service, SILENT, Subscribe } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { defineWeb } from "../../../web/site/mod.ts";
import { statusOf } from "../../../tests/support/worlds/auth_world.ts";
import { DAY, MINUTE, shopWith, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { Every, once, Workflow, workflows } from "../../mod.ts";

const because = (idempotencyKey) => ({ idempotencyKey });

/** A world whose run takes a step, calls a child that takes a step, restarts, and does both again. */
async function keyedShop() {
  const world = new WorkflowWorld();
  const keys = [];
  const step = (flow) => flow.step("charge", (_, { key }) => void keys.push(key));
  const node = await world.node(
    async (input, flow) => {
      if (input === "starter") {
        return flow.step("start", (ctx) => start(ctx).then(() => ++steps < 2 && undefined.x));
      }
      await step(flow);
      await flow.call("parcel", "pack", 2);
      if (input !== "again") return flow.restart("again");
    },
    { pack: { method: (depth, flow) => depth > 1 ? flow.call("box", "pack", 1) : step(flow) } },
  );
  let steps = 0;
  const start = (ctx, options?) => workflows(ctx, "shop").order("1").start("order", options);
  @Service("front")
  class Front {
    @Subscribe("placed", { queue: "front" })
    placed(_, ctx) {
      return start(ctx);
    }

    @Method({ interceptors: [once({ by: () => "all", ttl: 1_000 })] })
    place(options, ctx) {
      return start(ctx, options);
    }
  }
  const front = await world.serve((one) => one.handle(Front));
  /** Returns the keys of the run that an action starts, and lets that run be deleted. */
  const keysAfter = async (action) => {
    await world.until(action());
    await world.clock.advance(31 * DAY);
    assert.deepEqual([world.runRecord(), keys.length], [undefined, 4]);
    assert.equal(new Set(keys).size, 4);
    return keys.splice(0);
  };
  return Object.assign(world, { shop: node, front, keysAfter, usedKeys: keys });
}

describe("a run that is started again after its deletion", () => {
  const causes = {
    "an event": ({ front }, id) => front.publish("placed", null, { id }),
    "the key of the start": ({ shop }, key) => shop.run().start("order", because(key)),
    "the key of a plain call": ({ shop }, key) =>
      shop.mesh.client("shop").orderStart({ id: "1", input: "order" }, because(key)),
    "the key of the call whose handler starts it": ({ front }, key) =>
      front.client("front").place(undefined, because(key)),
    "the key that such a handler chooses": ({ front }, key) => front.client("front").place(because(key)),
    "the same as metadata": ({ front }, key) =>
      front.client("front").place({ metadata: { "idempotency-key": key } }),
  };
  for (const [what, start] of Object.entries(causes)) {
    test(`has the same keys, also in children and after a restart, if its cause is the same: ${what}`, async () => {
      await using world = await keyedShop();
      const first = await world.keysAfter(() => start(world, "a"));
      assert.deepEqual(await world.keysAfter(() => start(world, "a")), first);
      const other = await world.keysAfter(() => start(world, "b"));
      assert.deepEqual(other.filter((key) => first.includes(key)), []);
    });
  }

  test("has keys that no later release may change, as a repeat may reach that release", async () => {
    await using world = await keyedShop();
    const keys = await world.keysAfter(() => world.shop.run().start("order", because("a")));
    assert.deepEqual(keys.map((key) => key.slice(0, 8)), ["fda6c08a", "4241ed32", "9f416031", "48edf614"]);
  });

  test("has other keys with another input or account, and without a cause", async () => {
    await using world = await keyedShop();
    const all = [];
    const as = (account) => ({ ...because("a"), metadata: { "muon-account": account } });
    const starts = [["order", because("a")], ["other", because("a")], ["order", as("ada")], ["order"], [
      "order",
    ]];
    for (const [input, options] of starts) {
      all.push(...await world.keysAfter(() => world.shop.run().start(input, options)));
    }
    assert.equal(new Set(all).size, all.length);
  });

  test("has the same keys if a further attempt of a step starts it", async () => {
    await using world = await keyedShop();
    await world.shop.run("starter").start("starter");
    await world.clock.advance(0);
    await world.shop.remove("1");
    await world.clock.advance(MINUTE);
    // Its children are still there, and do not run again.
    const [first, , restarted, , ...again] = world.usedKeys;
    assert.deepEqual(again, [first, restarted]);
  });
});

test("a run is kept as long as a dead letter, unless retention is written", async () => {
  for (
    const [options, days] of [[{}, 30], [{ retention: 7 * DAY }, 7]]
  ) {
    await using world = new WorkflowWorld();
    const { run } = await world.node(() => {}, options);
    await run().start();
    assert.equal(await world.state(run(), days * DAY - MINUTE), "done");
    await world.clock.advance(2 * MINUTE);
    assert.equal(await statusOf(run().status()), "not_found");
  }
});

/** A world whose run charges, and then does what its input says. */
async function endingShop(options = {}) {
  const world = new WorkflowWorld();
  const charges = [];
  const undos = { slow: () => world.sleep(1_000), endless: () => world.sleep(MINUTE), broken: refuse };
  const node = await world.node(
    async ({ ends, undo } = {}, flow) => {
      await flow.step("charge", (_, { key }) => void charges.push(key), { undo: undos[undo] });
      if (ends === "failed") refuse();
      if (ends === "child") await flow.call("child", "order", { ends: "failed" }, { id: "child" });
      if (ends === "blocked") throw new Error("a bug");
      if (ends === undefined) await flow.sleep("for long", 99 * DAY);
    },
    options,
  );
  const start = (input?, how?, id?) => statusOf(world.until(node.run(id).start(input, how)));
  return Object.assign(world, { shop: node, run: node.run(), charges, start });
}

function refuse() {
  throw new MuonError("not_found", "There is no such street");
}

describe("a start with another cause", () => {
  test("fails if the run is canceled or has failed, also while it undoes, and the first start can be repeated", async () => {
    const runs = [
      [{}, "canceled"],
      [{ undo: "endless" }, "undoing"],
      [{ ends: "failed" }, "failed"],
      [{ ends: "failed", undo: "endless" }, "undoing"],
      [{ ends: "failed", undo: "broken" }, "blocked"],
    ];
    for (const [input, state] of runs) {
      await using world = await endingShop();
      await world.start(input, because("first"));
      if (input.ends === undefined) await world.run.cancel();
      assert.equal(await world.state(world.run), state);
      assert.equal(await world.start(input, because('"first"')), "ok");
      assert.equal(await world.start({ ends: "done" }, because("first")), "already_exists");
      await assert.rejects(world.run.start(input), {
        status: "failed_precondition",
        detail: `The run "1" ${
          input.ends ? "has failed" : "is canceled"
        }. Use another id, or give the workflow the option reuseId`,
      });
      assert.equal(world.charges.length, 1);
    }
  });

  test("does nothing if the run goes on or is blocked, also with reuseId", async () => {
    for (const ends of [undefined, "blocked"]) {
      await using world = await endingShop({ reuseId: true });
      const statuses = [
        await world.start({ ends }, because("a")),
        await world.start({ ends }, because("b")),
        await world.start({ other: 1 }),
      ];
      assert.deepEqual([statuses, world.charges.length], [["ok", "ok", "already_exists"], 1]);
    }
  });
});

describe("a start under the id of a run that is done", () => {
  const done = { ends: "done" };
  const UUID = "0b7c1f52-93de-4c1a-8e55-2f6d0a9b7c31";

  async function doneShop(firstStart, options = {}) {
    const world = await endingShop(options);
    await world.start(done, firstStart);
    assert.equal(await world.state(world.run, MINUTE), "done");
    return world;
  }

  test("fails for a later run of a job and for another job, but not for the same run of a job", async () => {
    await using world = await doneShop(because("a"));
    const outcomes = [];
    const start = (ctx) => statusOf(workflows(ctx, "shop").order("2").start(done));
    @Service("front")
    class Front {
      @Every("0 3 * * *")
      async bill(_, ctx) {
        const first = await start(ctx);
        await world.sleep(1_000);
        outcomes.push(["bill", first, await start(ctx), await start(ctx.detach())]);
      }

      @Every("0 3 * * *")
      async remind(_, ctx) {
        await world.sleep(2_000);
        outcomes.push(["remind", await start(ctx), await start(ctx.detach())]);
      }
    }
    await world.serve((one) => one.handle(Front));
    await world.clock.advance(2 * DAY);
    const refused = "failed_precondition";
    assert.deepEqual(outcomes, [
      ["bill", "ok", "ok", "ok"],
      ["remind", refused, refused],
      ["bill", refused, refused, refused],
      ["remind", refused, refused],
    ]);
  });

  test("fails for another key, event or step, also with reuseId", async () => {
    for (const options of [{}, { reuseId: true }]) {
      await using world = await doneShop(because("a"), options);
      const outcomes = [];
      const start = (ctx) =>
        statusOf(workflows(ctx, "shop").order("1").start(done)).then((one) => outcomes.push(one));
      @Service("front")
      class Front {
        @Subscribe("paid", { queue: "front" })
        paid(_, ctx) {
          return start(ctx);
        }

        @Workflow()
        async topUp(_, flow) {
          await flow.step("start", start);
        }
      }
      const front = await world.serve((one) => one.handle(Front));
      await front.publish("paid", null);
      await workflows(front, "front").topUp("1").start();
      await world.clock.advance(MINUTE);
      outcomes.push(await world.start(done, because("b")), await world.start(done, because(UUID)));
      assert.deepEqual(outcomes, Array(4).fill("failed_precondition"));
      await assert.rejects(world.run.start(done, because("b")), {
        detail: /is done, .* the same idempotencyKey/,
      });
      assert.deepEqual([await world.start(done, because("a")), world.charges.length], ["ok", 1]);
    }
  });

  test("is a repeat if it has no cause, or the run has none", async () => {
    await using world = await doneShop(because("a"));
    assert.equal(await world.start(done), "ok");
    world.changeRunRecord({ causes: undefined });
    assert.equal(await world.start(done, because("b")), "ok");
    await using other = await doneShop();
    assert.deepEqual([await other.start(done, because("b")), other.charges.length], ["ok", 1]);
  });

  test("fails for another Idempotency-Key at a site", async () => {
    const Shop = shopWith(() => {}, { http: "POST /orders/:id", perAccount: false });
    await using service = createService({
      ...inMemory(),
      log: SILENT,
      web: defineWeb({ hosts: ["shop.example"] }),
    });
    const handle = fetchHandler(service.handle(Shop));
    await service.start();
    const post = async (key) => {
      const headers = { "content-type": "application/json", ...key && { "idempotency-key": key } };
      return (await handle(
        new Request("http://shop.example/orders/1", { method: "POST", headers, body: "{}" }),
      )).ok;
    };
    const key = crypto.randomUUID();
    assert.ok(await post(key));
    await workflows(service, "shop").order("1").result();
    assert.deepEqual([await post(key), await post(), await post(UUID)], [true, true, false]);
  });
});

test("a client's own retry is the same start, although the run has failed meanwhile", async () => {
  for (const options of [{}, { reuseId: true }]) {
    let starts = 0;
    const losesFirstResponse = (next) => async (call) => {
      const output = await next(call);
      if (!call.endpoint.endsWith("Start") || ++starts > 1) return output;
      await world.sleep(100);
      throw new MuonError("unavailable", "The response is lost");
    };
    await using world = await endingShop(options);
    const mesh = await world.mesh({ attemptInterceptors: [losesFirstResponse] });
    await world.until(workflows(mesh, "shop").order("1").start({ ends: "failed" }));
    assert.deepEqual([starts, world.charges.length], [2, 1]);
  }
});

describe("with reuseId, a start with another cause", () => {
  test("begins a new run with new keys and another input, also under a limit", async () => {
    for (const options of [{}, { limit: { runs: 1 } }]) {
      await using world = await endingShop({ ...options, reuseId: true });
      await world.start({ ends: "failed" });
      await world.start({ undo: "slow" });
      await world.run.cancel();
      // The start waits for the undo.
      assert.equal(await world.start({ ends: "done" }), "ok");
      assert.deepEqual([await world.state(world.run), new Set(world.charges).size], ["done", 3]);
      assert.deepEqual([world.keys("failed"), world.keys("due").length], [[], 1]);
    }
  });

  test("fails while the undos take longer than the call", async () => {
    await using world = await endingShop({ reuseId: true });
    await world.start({ ends: "failed", undo: "endless" });
    await assert.rejects(world.until(world.run.start()), {
      status: "failed_precondition",
      detail: /still undoing/,
    });
    await world.clock.advance(MINUTE);
    assert.deepEqual([await world.start(), world.charges.length], ["ok", 2]);
  });

  test("is not followed by a late repeat of an earlier start", async () => {
    await using world = await endingShop({ reuseId: true });
    for (const cause of ["a", "b", "c", "a", "b", "c"]) {
      assert.equal(await world.start({ ends: "failed", cause }, because(cause)), "ok");
    }
    assert.equal(world.charges.length, 3);
    for (let cause = 0; cause < 20; cause++) await world.start({ ends: "failed" });
    assert.equal(world.runRecord().causes.length, 16);
  });

  test("does not replace a run that has not noted its cause, because the start may be a repeat", async () => {
    await using world = await endingShop({ reuseId: true });
    await world.start({ ends: "failed" }, because("a"));
    await world.clock.advance(1_000);
    world.changeRunRecord({ causes: undefined });
    await assert.rejects(world.run.start({ ends: "failed" }, because("a")), {
      detail: /has not noted its cause/,
    });
    assert.equal(world.charges.length, 1);
  });

  test("begins one run if several callers start at once", async () => {
    await using world = await endingShop({ reuseId: true });
    await world.start({ ends: "failed" });
    await world.until(Promise.all([1, 2, 3].map(() => world.run.start())));
    assert.deepEqual([await world.state(world.run), world.charges.length], ["waiting", 2]);
  });

  test("does not replace a child, whose parent may not have read its end", async () => {
    await using world = await endingShop({ reuseId: true });
    await world.start({ ends: "child" });
    await world.clock.advance(1_000);
    await assert.rejects(world.shop.run("child").start(), { detail: /is a child, and has failed/ });
  });
});
