import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../mod.ts";
import { replay } from "../../testing.ts";
import { debugAsOwner } from "../../tests/support/owner_debug.ts";
import { away, DAY, MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { joinResponseMessages } from "./inspect/messages.ts";
import { RUN_ID } from "./internal/schemas.ts";
import { encodeRunRecord } from "./store/run_record.ts";

const signals = { go: z.void() };
const range = (length) => Array.from({ length }, (_, n) => n);
const soldOut = () => assert.fail(new MuonError("not_found", "sold out"));
const callsPack = (options) => (input, flow) => flow.call("parcel", "pack", input, options);
const sleepsADay = async (input, flow) => (await flow.sleep("a day", DAY), input);

/** Starts a node whose workflow `order` calls `pack`. */
function family(world, parent, child, { pack: options, ...own } = {}) {
  return world.node(parent, { ...own, pack: { method: child, options } });
}

describe("a parent", () => {
  test("takes no slot while it waits, and gets the outputs of its children", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (depth, flow) => {
      if (depth === 0) return await flow.step("leaf", () => 1);
      const sizes = await Promise.all(range(3).map((n) => flow.call(`part ${n}`, "order", depth - 1)));
      return sizes.reduce((a, b) => a + b);
    }, { concurrency: 1 });
    for (const id of ["1", "2"]) await run(id).start(3);
    await world.clock.advance(0);
    assert.deepEqual([await run("1").result(), await run("2").result()], [27, 27]);
    await world.clock.advance(31 * DAY);
    assert.deepEqual(world.keys(), []);
  });

  test("shows its child, which has its metadata, takes signals, and may restart", async () => {
    await using world = new WorkflowWorld();
    const { run, client, Shop } = await family(world, callsPack(), async (round, flow) => {
      await flow.wait("go", "go");
      return round === 1
        ? flow.restart(2)
        : await flow.step("read", (ctx) => [round, ctx.metadata.get("tenant")]);
    }, { pack: { signals } });
    await run().start(1, { metadata: { tenant: "t" } });
    const { state, open: [{ type, child }] } = await world.status(run());
    assert.deepEqual([state, type, child.workflow], ["waiting", "call", "pack"]);
    assert.match(child.id, /^1\/parcel\/[0-9a-f]{12}$/);
    const ask = async (action) =>
      await joinResponseMessages(
        await debugAsOwner(world, "Debug.Workflows", { workflow: "order", action, id: "1" }),
      );
    assert.deepEqual([await replay(Shop, await ask("export")), (await ask("show")).tasks[0].child], [[
      "parcel",
    ], child]);
    for (const _ of range(2)) await client.pack(child.id).send("go");
    assert.deepEqual(await world.until(run().result()), [2, "t"]);
  });

  test("starts each child once, and misses no end, whichever commit loses its response", async () => {
    for (let lost = 1; lost <= 12; lost++) {
      await using world = new WorkflowWorld();
      const packed = [];
      const node = await family(
        world,
        (_, flow) => Promise.all(range(2).map((n) => flow.call(`${n}`, "pack", n))),
        (n, flow) => flow.step("pack", () => packed.push(n) && n),
      );
      let commits = 0;
      node.around = async (perform, { name }) => {
        const result = await perform();
        return name === "commit" && ++commits === lost + 1 ? away() : result;
      };
      await node.run().start();
      assert.equal(await world.state(node.run(), 15_000), "done", `commit ${lost}`);
      assert.deepEqual([await node.run().result(), packed.toSorted()], [[0, 1], [0, 1]]);
    }
  });

  test("gets many large outputs that come at once", async () => {
    await using world = new WorkflowWorld();
    const { run } = await family(
      world,
      async (_, flow) => (await Promise.all(range(20).map((n) => flow.call(`${n}`, "pack")))).length,
      async (_, flow) => (await flow.sleep("pause", 10), new Uint8Array(200_000)),
    );
    await run().start();
    assert.deepEqual([await world.state(run(), 10), await run().result()], ["done", 20]);
  });

  test("starts many children in few commits, which fit the store whatever their inputs", async () => {
    const growing = { input: z.any().transform(() => new Uint8Array(200_000)) };
    const cases = [
      { children: 40, size: 0, commits: 2 },
      { children: 4, size: 50_000, commits: 2 },
      { children: 3, size: 0, options: growing, commits: 3 },
    ];
    for (const { children, size, options, commits } of cases) {
      await using world = new WorkflowWorld();
      const { run, operations } = await family(
        world,
        (_, flow) => Promise.all(range(children).map((n) => flow.call(`${n}`, "pack", new Uint8Array(size)))),
        (_, flow) => flow.sleep("a day", DAY),
        { pack: options },
      );
      await run().start();
      await world.clock.advance(0);
      const starts = operations.filter(({ steps }) =>
        steps?.some(({ key }) => /\/pack\/.*\/000000$/.test(key) && steps[0].key.includes("/order/"))
      );
      const sizes = starts.map(({ steps }) =>
        steps.reduce((sum, { value }) => sum + (value?.length ?? 0), 0)
      );
      assert.deepEqual([world.keys("run").length, starts.length, Math.max(...sizes) < 400_000], [
        children + 1,
        commits,
        true,
      ]);
    }
  });

  test("starts the children before a wrong call, and is blocked at that call", async () => {
    await using world = new WorkflowWorld();
    const { run } = await family(
      world,
      (_, flow) => Promise.all(["pack", "pak", "pack"].map((name, n) => flow.call(`${n}`, name))),
      sleepsADay,
    );
    await run().start();
    assert.match((await world.status(run())).reason, /the call "1": shop has no workflow "pak"/);
    assert.equal(world.keys("run").length, 2);
  });

  test("passes the input as it was at the call, and has other children after a restart", async () => {
    await using world = new WorkflowWorld();
    const got = [];
    const { run } = await family(
      world,
      async (round, flow) => {
        const input = { round };
        const calls = range(2).map((n) =>
          flow.call("ü".repeat(200) + n, "pack", Object.assign(input, { n }))
        );
        await Promise.all(calls);
        return round === 0 ? flow.restart(1) : "done";
      },
      ({ round, n }, flow) =>
        flow.step("note", () => void got.push(RUN_ID.accepts(flow.id) && `${round}.${n}`)),
    );
    await run().start(0);
    assert.deepEqual([await world.state(run()), got.toSorted()], ["done", ["0.0", "0.1", "1.0", "1.1"]]);
  });

  for (const [childTakes, winner] of [[MINUTE, "child"], [3 * MINUTE, "sleep"]]) {
    test(`whose ${winner} ended first during an outage lets it win, and still waits for the child`, async () => {
      await using world = new WorkflowWorld();
      const node = await family(
        world,
        (_, flow) =>
          Promise.race([flow.sleep("limit", 2 * MINUTE).then(() => "sleep"), flow.call("parcel", "pack")]),
        async (_, flow) => (await flow.sleep("work", childTakes), "child"),
      );
      await node.run().start();
      await world.clock.advance(0);
      node.around = (perform, { key }) => key.includes("/due/shop/order") ? away() : perform();
      await world.clock.advance(4 * MINUTE);
      node.around = (perform) => perform();
      assert.equal(await world.until(node.run().result()), winner);
    });
  }

  test("ends only after a child that it has not awaited", async () => {
    await using world = new WorkflowWorld();
    const { run } = await family(world, (_, flow) => void flow.call("parcel", "pack"), sleepsADay);
    await run().start();
    assert.deepEqual([await world.state(run(), DAY - 1), await world.state(run(), 1)], ["waiting", "done"]);
  });

  test("that is blocked keeps its child beyond the child's retention", async () => {
    await using world = new WorkflowWorld();
    let isBroken = true;
    const { run } = await family(
      world,
      async (input, flow) => {
        const parcel = flow.call("parcel", "pack", input, { id: "p" });
        await flow.sleep("pause", MINUTE);
        return isBroken ? assert.fail("a bug") : await parcel;
      },
      sleepsADay,
      { pack: { retention: 5_000 } },
    );
    await run().start("kept");
    assert.equal(await world.state(run(), 2 * DAY), "blocked");
    isBroken = false;
    await run().resume();
    assert.equal(await world.until(run().result()), "kept");
    await world.clock.advance(60 * MINUTE);
    assert.equal(world.runRecord("p", "pack"), undefined);
  });
});

describe("under a limit", () => {
  test("children queue for their own workflow, and a queued child is canceled with its parent", async () => {
    await using world = new WorkflowWorld();
    const began = [];
    const { run } = await family(
      world,
      (_, flow) => Promise.all(range(3).map((n) => flow.call(`${n}`, "pack", n))),
      async (n, flow) => (await flow.step("note", () => void began.push(n)), flow.sleep("a day", DAY)),
      { pack: { limit: { runs: 1 } } },
    );
    await run().start();
    await world.clock.advance(DAY);
    assert.deepEqual(began, [0, 1]);
    await run().cancel();
    assert.deepEqual([await world.state(run()), began, world.keys("gate"), world.keys("queue")], [
      "canceled",
      [0, 1],
      [],
      [],
    ]);
  });

  test("a descendant uses the place of its ancestor, for which it would otherwise wait for ever", async () => {
    await using world = new WorkflowWorld();
    const { run } = await family(
      world,
      (depth, flow) => depth === 0 ? "leaf" : flow.call("down", "pack", depth),
      (depth, flow) => flow.call("up", "order", depth - 1),
      { limit: { runs: 1 }, pack: { limit: { runs: 1 } } },
    );
    for (const id of ["1", "2"]) await run(id).start(2);
    assert.deepEqual([await world.state(run("1")), await world.state(run("2")), world.keys("gate")], [
      "done",
      "done",
      [],
    ]);
  });
});

describe("a failure", () => {
  test("of a child reaches its parent after the child's undos, and can be caught", async () => {
    await using world = new WorkflowWorld();
    const undone = [];
    const { run } = await family(
      world,
      (_, flow) => flow.call("parcel", "pack").catch(({ status, detail }) => [status, detail, [...undone]]),
      (_, flow) => flow.step("reserve", soldOut, { undo: () => undone.push("reserve") }),
    );
    await run().start();
    assert.deepEqual(await world.until(run().result()), ["not_found", "sold out", ["reserve"]]);
  });

  for (const how of ["fails", "is canceled"]) {
    test(`of a parent that ${how} cancels its children, and undoes its own steps after theirs`, async () => {
      await using world = new WorkflowWorld();
      const undone = [];
      const undo = (name, ms = 0) => (_, output) => world.sleep(ms).then(() => undone.push([name, output]));
      const { run, client } = await family(world, async (_, flow) => {
        await flow.step("charge", () => 9, { undo: undo("charge") });
        await flow.call("quick", "pack", 0, { undo: undo("quick") });
        await Promise.all([
          ...range(20).map((n) => flow.call(`slow ${n}`, "pack", DAY, { id: `slow ${n}` })),
          flow.sleep("pause", MINUTE).then(soldOut),
        ]);
      }, async (time, flow) => {
        await flow.step("reserve", () => {}, { undo: undo("reserve", 1_000) });
        await flow.sleep("work", time);
        return "packed";
      });
      await run().start();
      await world.clock.advance(how === "fails" ? MINUTE : 0);
      if (how !== "fails") await run().cancel();
      assert.equal(await world.state(run(), 999), "undoing");
      assert.equal(await world.state(run(), 100), how === "fails" ? "failed" : "canceled");
      assert.deepEqual(undone, [...range(20).map(() => ["reserve", undefined]), ["quick", "packed"], [
        "charge",
        9,
      ]]);
      assert.equal((await client.pack("slow 19").status()).state, "canceled");
    });
  }

  for (const when of ["waits", "is queued"]) {
    test(`is thrown in the parent if a child is canceled that ${when}`, async () => {
      await using world = new WorkflowWorld();
      const { run, client } = await family(
        world,
        (_, flow) => flow.call("parcel", "pack", 1, { id: "p" }).catch(({ status }) => status),
        sleepsADay,
        { pack: { limit: { runs: 1 } } },
      );
      if (when === "is queued") await client.pack("first").start();
      await run().start();
      await world.clock.advance(0);
      await client.pack("p").cancel();
      assert.deepEqual([await world.state(run()), await run().result()], ["done", "canceled"]);
    });
  }

  test("of a child's step blocks the child if its parent has onFault, unless the child has the option itself", async () => {
    for (const [onFault, states] of [[undefined, ["waiting", "blocked"]], ["fail", ["failed", "failed"]]]) {
      await using world = new WorkflowWorld();
      const typo = () => assert.fail(new MuonError("unimplemented", "a typo"));
      const { run } = await family(
        world,
        callsPack(),
        (isInner, flow) => isInner ? flow.step("pack", typo) : flow.call("inner", "pack", true, { id: "p" }),
        { onFault: "block", pack: { onFault } },
      );
      await run().start();
      assert.deepEqual([await world.state(run()), world.runRecord("p", "pack").state], states);
    }
  });

  test("is thrown for the second of two calls with the same id", async () => {
    await using world = new WorkflowWorld();
    const { run } = await family(
      world,
      (_, flow) =>
        Promise.all(
          range(2).map((n) => flow.call(`${n}`, "pack", n, { id: "p" }).catch(({ status }) => status)),
        ),
      (n) => n,
    );
    await run().start();
    assert.deepEqual(await world.until(run().result()), [0, "already_exists"]);
  });

  test("is thrown if another run has the child's id, and that run is left alone", async () => {
    await using world = new WorkflowWorld();
    const { run, client } = await family(world, callsPack({ id: "p" }), sleepsADay, { onFault: "fail" });
    await client.pack("p").start();
    await run().start();
    await assert.rejects(world.until(run().result()), { status: "already_exists" });
    assert.equal(await world.state(client.pack("p")), "waiting");
  });
});

describe("a retry", () => {
  test("of a parent retries its failed child and grandchild, and a child alone is refused", async () => {
    await using world = new WorkflowWorld();
    let isFixed = false;
    let charges = 0;
    const { run, client } = await family(world, callsPack({ id: "2" }), async (depth, flow) => {
      await flow.step("charge", () => ++charges);
      if (depth === 2) return await flow.call("inner", "pack", 3, { id: "3" });
      return await flow.step("pack", () => isFixed ? "packed" : soldOut());
    }, { limit: { runs: 1 }, pack: { limit: { runs: 1 } } });
    await run().start(2);
    assert.match((await world.status(run())).reason, /failed in the call "parcel".*sold out/);
    await assert.rejects(client.pack("3").retry(), /Retry its parent, the run "2" of pack/);
    isFixed = true;
    await run().retry();
    assert.deepEqual([await world.state(run()), await run().result(), charges], ["done", "packed", 2]);
  });

  for (
    const [what, detail, child] of [
      [
        "has undone a step",
        /"p" cannot be retried: it has run the undo/,
        (_, flow) => flow.step("a", soldOut, { undo() {} }),
      ],
      [
        "has been deleted",
        /"p" cannot be retried: it has been deleted/,
        (_, flow) => flow.step("a", soldOut),
      ],
      ["was canceled", /"p" cannot be retried: a caller has canceled it/, sleepsADay],
    ]
  ) {
    test(`is refused if the child ${what}`, async () => {
      await using world = new WorkflowWorld();
      const { run, client, remove } = await family(world, callsPack({ id: "p" }), child, { onFault: "fail" });
      await run().start();
      await world.clock.advance(0);
      if (what === "has been deleted") await remove("p", "pack");
      if (what === "was canceled") await client.pack("p").cancel();
      assert.equal(await world.state(run()), "failed");
      await assert.rejects(run().retry(), { status: "failed_precondition", detail });
    });
  }

  test("that was interrupted after the child can be repeated, and the child is not run again", async () => {
    await using world = new WorkflowWorld();
    let attempts = 0;
    const node = await family(
      world,
      callsPack(),
      (_, flow) => flow.step("pack", () => ++attempts > 1 || soldOut()),
    );
    await node.run().start();
    await world.clock.advance(0);
    node.around = (perform, { name, key }) =>
      name === "commit" && key.includes("/order/") ? away() : perform();
    await assert.rejects(world.until(node.run().retry()), { status: "unavailable" });
    node.around = (perform) => perform();
    assert.deepEqual([await world.state(node.run()), attempts], ["failed", 2]);
    await node.run().retry();
    assert.deepEqual([await world.until(node.run().result()), attempts], [true, 2]);
  });

  test("is refused if the code lacks the workflow of the child", async () => {
    await using world = new WorkflowWorld();
    const before = await family(world, callsPack(), soldOut);
    await before.run().start();
    await world.clock.advance(0);
    await before.stop();
    const { run } = await world.node(callsPack());
    await assert.rejects(run().retry(), { id: "muon.workflow", detail: /this code lacks its workflow pack/ });
  });

  test("also lets the children go on that the parent has canceled, whether they had begun or not", async () => {
    await using world = new WorkflowWorld();
    let isFixed = false;
    const coupons = [];
    const { run } = await family(
      world,
      (_, flow) => Promise.all(range(4).map((n) => flow.call(`${n}`, "pack", n))),
      async (n, flow) => {
        await flow.step("coupon", () => coupons.push(n) && soldOut()).catch(() => {});
        await flow.step("weigh", (ctx) => world.sleep(10 * (n + 1), ctx.signal));
        return await flow.step("pack", () => isFixed ? n : soldOut());
      },
      { pack: { limit: { runs: 2 } } },
    );
    await run().start();
    assert.deepEqual([await world.state(run(), MINUTE), coupons.includes(3)], ["failed", false]);
    isFixed = true;
    await run().retry();
    assert.deepEqual([await world.state(run(), MINUTE), await run().result()], ["done", [0, 1, 2, 3]]);
    assert.deepEqual([coupons.toSorted(), world.keys("gate")], [[0, 1, 2, 3], []]);
  });

  test("leaves the parent able to cancel its child a second time", async () => {
    await using world = new WorkflowWorld();
    let isFixed = false;
    const { run, client } = await family(
      world,
      (_, flow) =>
        Promise.all([
          flow.call("parcel", "pack", 1, { id: "p" }),
          flow.sleep("pause", 1).then(() => isFixed || soldOut()),
        ]),
      sleepsADay,
    );
    await run().start();
    assert.equal(await world.state(run(), 1), "failed");
    isFixed = true;
    await run().retry();
    assert.equal(await world.state(client.pack("p")), "waiting");
    await run().cancel();
    assert.deepEqual([await world.state(run()), await world.state(client.pack("p"))], [
      "canceled",
      "canceled",
    ]);
  });

  test("is refused if a child that the parent has canceled has undone a step", async () => {
    await using world = new WorkflowWorld();
    const { run } = await family(
      world,
      (_, flow) => Promise.all([flow.call("parcel", "pack"), flow.sleep("pause", 1).then(soldOut)]),
      (_, flow) => flow.step("reserve", () => {}, { undo() {} }).then(() => flow.sleep("work", DAY)),
    );
    await run().start();
    await world.clock.advance(1);
    await assert.rejects(run().retry(), /it has run the undo of "reserve"/);
  });
});

describe("a parent is blocked, and undoes nothing,", () => {
  for (
    const [mistake, given, reason] of [
      ["an unknown workflow", ["pak", 1], /shop has no workflow "pak"/],
      ["an input that does not fit", ["pack", "one"], /input of pack/],
      ["no workflow", [undefined], /must be a method or its name/],
      ["a wrong id", ["pack", 1, { id: "" }], /its id must be/],
      ["an unknown option", ["pack", 1, { timeout: 1 }], /timeout/],
    ]
  ) {
    test(`by a call with ${mistake}`, async () => {
      await using world = new WorkflowWorld();
      const effects = [];
      const { run } = await family(
        world,
        async (_, flow) => {
          const slow = flow.step("slow", () => world.sleep(10).then(() => effects.push("slow")), {
            undo: () => effects.push("undo"),
          });
          await flow.step("quick", () => {});
          await Promise.all([slow, flow.call("parcel", ...given)]);
        },
        sleepsADay,
        { pack: { input: z.number() } },
      );
      await run().start();
      const status = await world.status(run(), 5 * MINUTE);
      assert.deepEqual([status.state, effects], ["blocked", ["slow"]]);
      assert.match(status.reason, reason);
      await run().cancel();
      assert.deepEqual([await world.state(run()), effects], ["canceled", ["slow", "undo"]]);
    });
  }

  test("if its child is deleted; resume starts the child again, with the same keys", async () => {
    await using world = new WorkflowWorld();
    const keys = [];
    const { run, remove } = await family(world, callsPack({ id: "p" }), async (_, flow) => {
      await flow.step("charge", (_, { key }) => void keys.push(key));
      return keys.length === 1 ? assert.fail("a bug") : "packed";
    });
    await run().start();
    await world.clock.advance(1_000);
    await remove("p", "pack");
    assert.match((await world.status(run())).reason, /child "p" of pack has been deleted or lost/);
    assert.equal(await world.state(run(), DAY), "blocked");
    await run().resume();
    assert.deepEqual([await world.until(run().result()), keys], ["packed", [keys[0], keys[0]]]);
  });

  test("if the code can no longer cancel its child", async () => {
    await using world = new WorkflowWorld();
    const before = await family(world, callsPack(), sleepsADay);
    await before.run().start();
    await world.clock.advance(0);
    await before.stop();
    const { run } = await world.node(callsPack());
    await run().cancel();
    assert.match((await world.status(run())).reason, /Cannot cancel the child .* lacks its workflow pack/);
  });
});

test("a parent finds a child that has ended without a notice, and looks ever more rarely", async () => {
  await using world = new WorkflowWorld();
  const node = await family(
    world,
    callsPack({ id: "p" }),
    async (_, flow) => void await flow.sleep("long", 30 * DAY),
  );
  let looks = 0;
  node.around = (perform, { name, key, steps }) => {
    if (name === "get" && key.endsWith("/run/shop/pack/p")) looks++;
    // As a node of eefecb9, which knows nothing of the parent.
    if (key.includes("/pack/")) {
      steps?.splice(
        0,
        Infinity,
        ...steps.filter(({ key }) => key.includes("/pack/")),
      );
    }
    return perform();
  };
  await node.run().start();
  assert.deepEqual([await world.state(node.run(), 30 * DAY), looks > 30, looks < 50], [
    "waiting",
    true,
    true,
  ]);
  assert.equal(await world.state(node.run(), DAY), "done");
});

for (const meanwhile of ["has ended", "is deleted"]) {
  test(`a parent is canceled although its child ${meanwhile} just before the cancellation`, async () => {
    await using world = new WorkflowWorld();
    const node = await family(world, callsPack({ id: "p" }), sleepsADay);
    await node.run().start();
    await world.clock.advance(0);
    node.around = async (perform, { name, key }) => {
      const result = await perform();
      if (name !== "get" || !key.endsWith("/run/shop/pack/p")) return result;
      node.around = (next) => next();
      const ended = encodeRunRecord({
        ...world.runRecord("p", "pack"),
        state: "done",
        ended: 1,
        lastEntry: 1,
      });
      world.memory.commit([{ key, value: meanwhile === "has ended" ? ended : null }]);
      return result;
    };
    await node.run().cancel();
    assert.equal(await world.state(node.run()), "canceled");
  });
}

test("a parent that undoes does not cancel another run with the id of its deleted child", async () => {
  await using world = new WorkflowWorld();
  const { run, client } = await family(world, callsPack({ id: "p" }), sleepsADay);
  await run().start();
  await world.clock.advance(0);
  world.memory.commit(
    world.memory.list("muon.flow/").filter(({ key }) => key.includes("/pack/")).map(({ key }) => ({
      key,
      value: null,
    })),
  );
  await client.pack("p").start();
  await run().cancel();
  assert.deepEqual([await world.state(run()), await world.state(client.pack("p"))], ["canceled", "waiting"]);
});
