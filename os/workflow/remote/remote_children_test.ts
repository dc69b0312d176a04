import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { contract, MuonError, Service } from "../../../mod.ts";
import { replay } from "../../../testing.ts";
import { ship, ShippingWorld } from "../../../tests/support/worlds/shipping_world.ts";
import { DAY, MINUTE, never } from "../../../tests/support/worlds/workflow_world.ts";
import { race, Workflow, workflows } from "../../mod.ts";
import { decodeRunRecord, encodeRunRecord } from "../store/run_record.ts";

const range = (length) => Array.from({ length }, (_, n) => n);
const soldOut = () => assert.fail(new MuonError("not_found", "sold out"));
const down = () => Promise.reject(new MuonError("unavailable", "down"));
const callsShip = (options) => (input, flow) => ship(flow, input, options);
const sleepsADay = async (input, flow) => (await flow.sleep("a day", DAY), input);
/** A parent that pays first, and notes its refund. */
const paysAndShips = (effects, options) => async (input, flow) => {
  await flow.step("charge", () => {}, { undo: () => void effects.push("refund") });
  return await ship(flow, input, options);
};

describe("a parent", () => {
  test("gets the exact output of its child at once, and leaves nothing behind", async () => {
    await using world = new ShippingWorld();
    await world.shipping(sleepsADay);
    const { run } = await world.node(callsShip());
    const input = { at: new Date(5), bytes: Uint8Array.of(1), count: 2n ** 60n, text: "ü" };
    await run().start(input);
    assert.deepEqual([await world.state(run(), DAY - 1), await world.state(run(), 1)], ["waiting", "done"]);
    assert.deepEqual(await run().result(), input);
    await world.clock.advance(32 * DAY);
    assert.deepEqual([world.keys(), world.shippingMemory.list("muon.flow/")], [[], []]);
  });

  test("waits without calls, apart from checks that become rarer", async () => {
    await using world = new ShippingWorld();
    await world.shipping((_, flow) => flow.sleep("long", 30 * DAY));
    await (await world.node(callsShip())).run().start();
    await world.clock.advance(9 * MINUTE);
    assert.deepEqual(world.calls, ["start"]);
    await world.clock.advance(2 * DAY);
    const before = world.calls.length;
    await world.clock.advance(10 * DAY);
    assert.deepEqual([before <= 11, world.calls.length - before], [true, 10]);
  });

  test("and its child lead to each other, and the child gets the trace and forwarded metadata", async () => {
    await using world = new ShippingWorld();
    const seen = [];
    await world.shipping(async (_, flow) => {
      await flow.step("read", ({ metadata, traceId }) => {
        seen.push(metadata.get("tenant"), metadata.get("other"), traceId);
      });
      await flow.sleep("a day", DAY);
    }, { name: "dispatch" });
    const { run, Shop } = await world.node(callsShip(), {}, { service: { forward: ["tenant"] } });
    await run().start(undefined, { metadata: { tenant: "t", other: "o" } });
    const { open: [{ child }] } = await world.status(run());
    assert.deepEqual(child, { service: "shipping", workflow: "dispatch", id: child.id });
    assert.match(child.id, /^1\/parcel\/[0-9a-f]{12}$/);
    const parent = await world.operate("order", { action: "show", id: "1" });
    assert.deepEqual([parent.tasks[0].child, seen], [child, ["t", undefined, parent.trace]]);
    assert.deepEqual((await world.operate("ship", { action: "show", id: child.id })).parent, {
      service: "shop",
      workflow: "order",
      id: "1",
    });
    assert.deepEqual(await replay(Shop, await world.operate("order", { action: "export", id: "1" })), [
      "parcel",
    ]);
  });

  test("has hundreds of children, and new ones after a restart", async () => {
    await using world = new ShippingWorld();
    await world.shipping(async (n, flow) => (await flow.sleep("work", n % 7), n));
    const { run } = await world.node(async (round, flow) => {
      const all = await Promise.all(range(100).map((n) => ship(flow, n + round, {}, `${n}`)));
      return round === 0 ? flow.restart(1) : all;
    });
    await run().start(0);
    assert.deepEqual(await world.until(run().result()), range(100).map((n) => n + 1));
    assert.equal(world.children().length, 200);
  });

  test("calls a contract", async () => {
    await using world = new ShippingWorld();
    const Contract = contract("shipping", {}, {
      workflows: { ship: { input: z.date(), output: z.date() } },
    });
    await world.shipping((date) => new Date(date.getTime() + 1), { input: z.date(), output: z.date() });
    const { run } = await world.node((_, flow) =>
      flow.call("parcel", workflows(flow, Contract).ship, new Date(1))
    );
    await run().start();
    assert.deepEqual(await world.until(run().result()), new Date(2));
  });

  test("whose node is busy with a long step gets the result at once", async () => {
    await using world = new ShippingWorld();
    await world.shipping((_, flow) => flow.sleep("work", 1_000));
    let noted;
    const parent = (_, flow) =>
      Promise.all([
        flow.step("long", () => world.sleep(MINUTE)),
        ship(flow).then(() => flow.step("note", () => void (noted = world.clock.wall()))),
      ]);
    const [{ run }] = [await world.node(parent), await world.node(parent), await world.node(parent)];
    for (const id of ["1", "2", "3", "4"]) {
      await run(id).start();
      await world.clock.advance(1_000);
      assert.equal(noted, world.clock.wall());
    }
    await world.clock.advance(MINUTE);
  });

  for (const change of ["renames the method", "calls another workflow for new runs"]) {
    test(`keeps its child after a deploy that ${change}`, async () => {
      await using world = new ShippingWorld();
      const [child, parent] = [await world.shipping(sleepsADay), await world.node(callsShip())];
      await parent.run().start("old");
      await world.clock.advance(0);
      await Promise.all([child.stop(), parent.stop()]);
      @Service("shipping")
      class Renamed {
        @Workflow({ name: "ship" })
        send(input, flow) {
          return sleepsADay(input, flow);
        }
      }
      if (change === "renames the method") await world.serveShipping(Renamed);
      else await world.shipping(sleepsADay);
      const { run } = await world.node((input, flow) =>
        flow.call("parcel", workflows(flow, "shipping").send, input)
      );
      assert.deepEqual([await world.state(run(), DAY), await run().result()], ["done", "old"]);
    });
  }
});

describe("a failure", () => {
  test("of a child is thrown in its parent after the child's undos", async () => {
    await using world = new ShippingWorld();
    const undone = [];
    await world.shipping((_, flow) => flow.step("reserve", soldOut, { undo: () => undone.push("reserve") }));
    const { run } = await world.node((_, flow) =>
      ship(flow).catch(({ status, detail }) => [status, detail, [...undone]])
    );
    await run().start();
    assert.deepEqual(await world.until(run().result()), ["not_found", "sold out", ["reserve"]]);
  });

  for (const isDeclared of [false, true]) {
    test(`of a child undoes its parent, whose callers see it ${isDeclared ? "if it is declared" : "only as aborted"}`, async () => {
      await using world = new ShippingWorld();
      const errors = { tooHeavy: { status: "failed_precondition", data: z.number() } };
      const effects = [];
      const child = await world.shipping((_, flow) => assert.fail(flow.error("tooHeavy", 31)), { errors });
      const { run } = await world.node(paysAndShips(effects, { id: "p" }), isDeclared ? { errors } : {});
      await run().start();
      await assert.rejects(
        world.until(run().result()),
        isDeclared
          ? { type: "tooHeavy", data: 31 }
          : { status: "aborted", detail: 'The run has failed in the call "parcel"' },
      );
      assert.deepEqual(effects, ["refund"]);
      await assert.rejects(child.run("p").retry(), /is a child, and its parent in shop/);
      await assert.rejects(child.run("p").start(), /is a child, and has failed/);
      const { groups: [group] } = await world.operate("ship", { action: "failures" });
      assert.equal(group.hasRemoteParent, true);
    });
  }

  for (const how of ["fails", "is canceled"]) {
    test(`of a parent that ${how} cancels its children, and undoes its own steps after theirs`, async () => {
      await using world = new ShippingWorld();
      const undone = [];
      const undo = (name, ms = 0) => (_, output) => world.sleep(ms).then(() => undone.push([name, output]));
      const child = await world.shipping(async (time, flow) => {
        await flow.step("reserve", () => {}, { undo: undo("reserve", 1_000) });
        await flow.sleep("work", time);
        return "packed";
      });
      const { run } = await world.node(async (_, flow) => {
        await flow.step("charge", () => 9, { undo: undo("charge") });
        await ship(flow, 0, { undo: undo("quick") }, "quick");
        await Promise.all([
          ...range(40).map((n) => ship(flow, DAY, { id: `slow ${n}` }, `slow ${n}`)),
          flow.sleep("pause", MINUTE).then(soldOut),
        ]);
      });
      await run().start();
      await world.clock.advance(how === "fails" ? MINUTE : 0);
      if (how !== "fails") await run().cancel();
      assert.equal(await world.state(run(), 999), "undoing");
      assert.equal(await world.state(run(), 100), how === "fails" ? "failed" : "canceled");
      assert.deepEqual(undone, [...range(40).map(() => ["reserve", undefined]), ["quick", "packed"], [
        "charge",
        9,
      ]]);
      assert.equal((await child.run("slow 39").status()).state, "canceled");
    });
  }

  test("is thrown if a caller cancels a child that waits for its limit", async () => {
    await using world = new ShippingWorld();
    const child = await world.shipping(sleepsADay, { limit: { runs: 1 } });
    const { run } = await world.node((_, flow) => ship(flow, 1, { id: "p" }).catch(({ status }) => status));
    await child.run("first").start();
    await run().start();
    assert.match((await world.clock.advance(0), await child.run("p").status()).reason, /limit/);
    await child.run("p").cancel();
    assert.deepEqual([await world.state(run()), await run().result()], ["done", "canceled"]);
  });

  test("blocks a parent that does not catch the cancellation of its child, and names the cure", async () => {
    await using world = new ShippingWorld();
    const child = await world.shipping(sleepsADay);
    const { run } = await world.node(callsShip({ id: "p" }));
    await run().start();
    await world.clock.advance(0);
    await child.run("p").cancel();
    assert.match((await world.status(run())).reason, /"p" was canceled.*Cancel this run, too/);
  });

  test("is thrown if another run has the child's id, and that run is left alone", async () => {
    await using world = new ShippingWorld();
    const child = await world.shipping(sleepsADay);
    const { run } = await world.node(callsShip({ id: "p" }), { onFault: "fail" });
    await run("first").start();
    await world.clock.advance(0);
    await run().start();
    await assert.rejects(world.until(run().result()));
    assert.match((await run().status()).reason, /already_exists.*"p" of shipping ship/);
    assert.equal(await world.state(child.run("p")), "waiting");
  });

  test("of a step blocks the child, which does not inherit onFault", async () => {
    await using world = new ShippingWorld();
    const typo = () => assert.fail(new MuonError("unimplemented", "a typo"));
    const child = await world.shipping((_, flow) => flow.step("pack", typo));
    const { run } = await world.node(callsShip({ id: "p" }), { onFault: "fail" });
    await run().start();
    assert.deepEqual([await world.state(run()), await world.state(child.run("p"))], ["waiting", "blocked"]);
  });
});

describe("a retry", () => {
  for (const [what, child] of [["has failed", soldOut], ["was canceled", sleepsADay]]) {
    test(`is refused if the child ${what}`, async () => {
      await using world = new ShippingWorld();
      await world.shipping(child);
      const { run } = await world.node((_, flow) =>
        Promise.all([ship(flow), flow.sleep("pause", 1).then(soldOut)])
      );
      await run().start();
      assert.equal(await world.state(run(), 1), "failed");
      await assert.rejects(run().retry(), /its child .* in shipping has failed or was canceled/);
    });
  }

  test("continues after a child that is done", async () => {
    await using world = new ShippingWorld();
    await world.shipping(() => "label");
    let isFixed = false;
    const { run } = await world.node(async (_, flow) => {
      const label = await ship(flow);
      return await flow.step("print", () => isFixed ? label : soldOut());
    });
    await run().start();
    assert.equal(await world.state(run()), "failed");
    isFixed = true;
    await run().retry();
    assert.deepEqual([await world.until(run().result()), world.calls], ["label", ["start", "result"]]);
  });
});

describe("an outage", () => {
  for (const operation of ["start", "result"]) {
    test(`that loses the responses to ${operation} delays the parent, and the child runs once`, async () => {
      await using world = new ShippingWorld();
      let packed = 0;
      await world.shipping((_, flow) => flow.step("pack", () => ++packed), { retention: 5_000 });
      const { run } = await world.node(callsShip(), { lease: 1_000 });
      world.around = (perform, name) => name === operation ? perform().then(never) : perform();
      await run().start();
      await world.clock.advance(5 * MINUTE);
      assert.match(world.logged(/child has failed/)[0], /parcel.* in shipping: .deadline_exceeded/);
      world.around = (perform) => perform();
      assert.deepEqual([await world.state(run(), MINUTE), await run().result(), packed], ["done", 1, 1]);
      assert.deepEqual(world.logged(/taken over/), []);
    });
  }

  test("of days blocks the parent, undoes nothing even with onFault, and ends without an operator", async () => {
    await using world = new ShippingWorld();
    const effects = [];
    const { run } = await world.node(paysAndShips(effects), { onFault: "fail" });
    await run().start("parcel");
    const early = await world.status(run(), 14 * MINUTE);
    assert.deepEqual([early.state, await world.state(run(), 5 * MINUTE)], ["waiting", "blocked"]);
    assert.match(early.reason, /^Cannot begin the call "parcel" in shipping: /);
    assert.equal(await world.state(run(), 5 * DAY), "blocked");
    assert.ok(world.journalEntries().length < 2 * (50 + 5 * 24 + 10));
    await world.shipping((input) => input);
    assert.deepEqual([await world.state(run(), 60 * MINUTE), await run().result(), effects], [
      "done",
      "parcel",
      [],
    ]);
  });

  test("ends at once with resume", async () => {
    await using world = new ShippingWorld();
    const { run } = await world.node(callsShip());
    await run().start();
    await world.clock.advance(10 * MINUTE);
    await world.shipping(() => {});
    await run().resume();
    assert.equal(await world.state(run()), "done");
  });

  test("does not block a parent whose child is only checked", async () => {
    await using world = new ShippingWorld();
    const child = await world.shipping(sleepsADay);
    const { run } = await world.node(callsShip());
    await run().start();
    await world.clock.advance(0);
    await child.stop();
    assert.equal(await world.state(run(), 3 * DAY), "waiting");
    await world.shipping(sleepsADay);
    assert.equal(await world.state(run(), 1_000), "done");
  });

  test("of the parent's service keeps the child beyond its retention", async () => {
    await using world = new ShippingWorld();
    await world.shipping(async (input, flow) => (await flow.sleep("work", MINUTE), input), {
      retention: 5_000,
    });
    const before = await world.node(callsShip());
    await before.run().start("kept");
    await world.clock.advance(0);
    await before.stop();
    await world.clock.advance(5 * DAY);
    const { run } = await world.node(callsShip());
    assert.deepEqual([await world.state(run()), await run().result()], ["done", "kept"]);
    await world.clock.advance(60 * MINUTE);
    assert.deepEqual(world.children(), []);
  });

  test("of the parent's service that is short delays the notice only a little", async () => {
    await using world = new ShippingWorld();
    await world.shipping((_, flow) => flow.sleep("work", 1_000));
    const before = await world.node(callsShip());
    await before.run().start();
    await world.clock.advance(0);
    await before.stop();
    await world.clock.advance(8_000);
    assert.equal(await world.state((await world.node(callsShip())).run(), 1_000), "done");
  });

  for (const [childTakes, winner] of [[MINUTE, "child"], [3 * MINUTE, undefined]]) {
    test(`of the parent's service lets the ${winner ?? "sleep"} win a race if it has ended first`, async () => {
      await using world = new ShippingWorld();
      await world.shipping(async (_, flow) => (await flow.sleep("work", childTakes), "child"));
      const parent = (_, flow) => race(flow, [flow.sleep("limit", 2 * MINUTE), ship(flow)]);
      const before = await world.node(parent);
      await before.run().start();
      await world.clock.advance(0);
      await before.stop();
      await world.clock.advance(5 * MINUTE);
      assert.equal(await world.until((await world.node(parent)).run().result()), winner);
    });
  }
});

describe("a cancellation", () => {
  test("finds a child whose start has lost its response", async () => {
    await using world = new ShippingWorld();
    const effects = [];
    await world.shipping(async (_, flow) => {
      await flow.step("book", () => {}, { undo: () => void effects.push("recall") });
      await flow.sleep("a day", DAY);
    });
    const { run } = await world.node(paysAndShips(effects));
    world.around = (perform) => perform().then(down);
    await run().start();
    await world.clock.advance(0);
    await run().cancel();
    assert.deepEqual([await world.state(run(), MINUTE), effects], ["undoing", []]);
    world.around = (perform) => perform();
    assert.deepEqual([await world.state(run(), MINUTE), effects], ["canceled", ["recall", "refund"]]);
  });

  test("starts no child, and a start that arrives later starts none either", async () => {
    await using world = new ShippingWorld();
    await world.shipping(sleepsADay);
    const { run } = await world.node(callsShip());
    world.around = (perform) => world.calls.length === 1 ? down() : perform();
    await run().start();
    await world.clock.advance(0);
    await run().cancel();
    assert.equal(await world.state(run(), 1_000), "canceled");
    assert.deepEqual([await world.repeatStart(), world.children()], [{ closed: "unstarted" }, []]);
  });

  test("closes a start also after a conflict, and forgets it after a day", async () => {
    await using world = new ShippingWorld();
    await world.shipping(sleepsADay);
    const { run } = await world.node(callsShip());
    world.around = (perform) => world.calls.length === 1 ? down() : perform();
    await run().start();
    await world.clock.advance(0);
    const memory = world.shippingMemory;
    memory.commit = () => void delete memory.commit;
    await run().cancel();
    assert.deepEqual([await world.state(run(), 1_000), memory.list("muon.flow/closed/").length], [
      "canceled",
      1,
    ]);
    await world.clock.advance(DAY);
    assert.deepEqual(memory.list("muon.flow/closed/"), []);
  });

  test("ends the parent although its child ends just before", async () => {
    await using world = new ShippingWorld();
    await world.shipping(sleepsADay);
    const { run } = await world.node(callsShip({ id: "p" }));
    await run().start();
    await world.clock.advance(0);
    const memory = world.shippingMemory;
    memory.get = (key) => {
      const entry = Object.getPrototypeOf(memory).get.call(memory, key);
      if (!key.endsWith("/run/shipping/ship/p")) return entry;
      delete memory.get;
      const ended = { ...decodeRunRecord(entry.value), state: "done", ended: 1, lastEntry: 9 };
      memory.commit([{ key, value: encodeRunRecord(ended) }]);
      return entry;
    };
    await run().cancel();
    assert.deepEqual([await world.state(run()), world.calls], ["undoing", ["start", "cancel"]]);
    assert.deepEqual([await world.state(run(), 10 * MINUTE), world.logged(/child has failed/)], [
      "canceled",
      [],
    ]);
  });

  test("needs no service that the parent has never reached", async () => {
    await using world = new ShippingWorld();
    const effects = [];
    const { run } = await world.node(paysAndShips(effects));
    await run().start();
    await world.clock.advance(DAY);
    await run().cancel();
    assert.deepEqual([await world.state(run()), effects], ["canceled", ["refund"]]);
  });

  for (const when of ["before", "after"]) {
    test(`with force undoes a parent whose child's service has gone ${when} the child was canceled`, async () => {
      await using world = new ShippingWorld();
      const effects = [];
      const child = await world.shipping((_, flow) =>
        flow.step("book", () => {}, { undo: soldOut }).then(() => flow.sleep("a day", DAY))
      );
      const { run } = await world.node(paysAndShips(effects));
      await run().start();
      await world.clock.advance(0);
      if (when === "before") await child.stop();
      await run().cancel();
      await world.clock.advance(0);
      if (when === "after") await child.stop();
      const { state, reason } = await world.status(run(), DAY);
      assert.deepEqual([state, effects], [when === "before" ? "blocked" : "undoing", []]);
      if (when === "before") {
        assert.match(reason, /^Cannot cancel the call "parcel" in shipping: .* --force$/s);
      }
      const { runs } = await world.operate("order", { action: "select", for: "cancel", force: true });
      assert.equal((await world.operate("order", { action: "cancel", force: true, runs })).done, 1);
      assert.deepEqual([await world.state(run()), effects], ["canceled", ["refund"]]);
    });
  }

  test("with force still waits for a child that it can reach", async () => {
    await using world = new ShippingWorld();
    await world.shipping((_, flow) =>
      flow.step("book", () => {}, { undo: () => world.sleep(1_000) }).then(() => flow.sleep("a day", DAY))
    );
    const { run } = await world.node(callsShip());
    await run().start();
    await world.clock.advance(0);
    await world.operate("order", { action: "cancel", id: "1", force: true });
    assert.deepEqual([await world.state(run(), 999), await world.state(run(), 1)], ["undoing", "canceled"]);
  });
});
