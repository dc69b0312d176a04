import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../../mod.ts";
import { ship, ShippingWorld } from "../../../tests/support/worlds/shipping_world.ts";
import { DAY, MINUTE } from "../../../tests/support/worlds/workflow_world.ts";
import { accountOf, allow, serviceToken, starterOf, workflowCallOf } from "../../mod.ts";

const down = () => Promise.reject(new MuonError("unavailable", "down"));
const callsShip = (options) => (input, flow) => ship(flow, input, options);
const sleepsADay = async (input, flow) => (await flow.sleep("a day", DAY), input);
const refuses = (refused, status = "permission_denied") => (next) => (call) =>
  workflowCallOf(call).operation === refused ? assert.fail(new MuonError(status, "not for you")) : next(call);
const withToken = { callInterceptors: [serviceToken("shop", { scopes: ["ship"], to: ["shipping"] })] };

describe("the guards of a child", () => {
  test("refuse a parent without a token, which is blocked until its service has one", async () => {
    await using world = new ShippingWorld();
    const ownRuns = (next) => async (call) =>
      [undefined, accountOf(call).id].includes(await starterOf(call))
        ? await next(call)
        : assert.fail("foreign");
    await world.shipping((_, flow) => flow.step("who", (ctx) => accountOf(ctx).id), {
      interceptors: [allow("ship"), ownRuns],
    });
    const before = await world.node(callsShip());
    await before.run().start();
    const { state, reason } = await world.status(before.run());
    assert.deepEqual([state, world.children()], ["blocked", []]);
    assert.match(reason, /^Cannot begin the call "parcel" in shipping: \[unauthenticated\]/);
    await before.stop();
    const { run } = await world.node(callsShip(), {}, withToken);
    await run().resume();
    assert.equal(await world.until(run().result()), "shop");
  });

  for (
    const [operation, action] of [["start", "begin"], ["result", "read the result of"], ["cancel", "cancel"]]
  ) {
    test(`can refuse ${operation}`, async () => {
      await using world = new ShippingWorld();
      await world.shipping(sleepsADay, { interceptors: [refuses(operation)] });
      const { run } = await world.node(callsShip(), { onFault: "fail" });
      await run().start("secret");
      await world.clock.advance(0);
      if (operation === "cancel") await run().cancel();
      const { state, reason } = await world.status(run(), operation === "result" ? 2 * DAY : MINUTE);
      assert.equal(state, "blocked");
      assert.match(reason, new RegExp(`^Cannot ${action} the call "parcel" in shipping: .*not for you`));
    });
  }

  test("can refuse a start on purpose, which flow.call throws", async () => {
    await using world = new ShippingWorld();
    await world.shipping(sleepsADay, { interceptors: [refuses("start", "failed_precondition")] });
    const { run } = await world.node((_, flow) => ship(flow).catch(({ status }) => status));
    await run().start();
    assert.equal(await world.until(run().result()), "failed_precondition");
  });

  test("block the parent with such a refusal, if an earlier start may have arrived", async () => {
    await using world = new ShippingWorld();
    await world.shipping(sleepsADay);
    const { run } = await world.node((_, flow) => ship(flow).catch(({ status }) => status));
    world.around = (perform) =>
      world.calls.length === 1
        ? perform().then(down)
        : assert.fail(new MuonError("failed_precondition", "no"));
    await run().start();
    assert.equal(await world.state(run(), 1_000), "blocked");
  });
});

for (
  const [mistake, call, reason] of [
    ["an input that does not fit", (flow) => ship(flow, "one"), /input of ship/],
    [
      "an account for a workflow without perAccount",
      (flow) => ship(flow, 1, { account: "ada" }),
      /lacks perAccount/,
    ],
    ["an account that is no text", (flow) => ship(flow, 1, { account: 7 }), /its account must be/],
    ["an account for a local child", (flow) => flow.call("a", "order", 1, { account: "ada" }), /account/],
  ]
) {
  test(`a call with ${mistake} blocks the parent, which can be canceled`, async () => {
    await using world = new ShippingWorld();
    await world.shipping(sleepsADay, { input: z.number() });
    const { run } = await world.node((_, flow) => call(flow));
    await run().start();
    assert.match((await world.status(run(), 5 * MINUTE)).reason, reason);
    await run().cancel();
    assert.deepEqual([await world.state(run()), world.children()], ["canceled", []]);
  });
}

describe("a child with perAccount", () => {
  test("belongs to the account that the call names, and leads to the account of its parent", async () => {
    await using world = new ShippingWorld();
    const child = await world.shipping(sleepsADay, { perAccount: true });
    const { run } = await world.node(callsShip({ id: "p", account: "ada" }), { perAccount: true });
    const order = run("1", { account: "bob" });
    await order.start("parcel");
    assert.equal((await world.status(order)).open[0].child.account, "ada");
    assert.equal((await child.run("p", { account: "ada" }).status()).state, "waiting");
    assert.equal((await world.operate("ship", { action: "show", id: "p" })).parent.account, "bob");
    const { facts } = await world.operate("order", { action: "export", id: "1" });
    assert.doesNotMatch(JSON.stringify(facts.map(({ child }) => child)), /ada/);
    assert.deepEqual([await world.state(order, DAY), await order.result()], ["done", "parcel"]);
  });

  for (
    const [what, options, process, reason] of [
      ["no account", {}, {}, /unauthenticated/],
      ["another account without the scope", { account: "ada" }, withToken, /muon:runs/],
    ]
  ) {
    test(`is refused with ${what}`, async () => {
      await using world = new ShippingWorld();
      await world.shipping(sleepsADay, {
        perAccount: true,
        interceptors: options.account ? [allow("ship")] : [],
      });
      const { run } = await world.node(callsShip(options), { perAccount: true }, process);
      const order = run("1", { account: "ada" });
      await order.start();
      assert.match((await world.status(order)).reason, reason);
    });
  }
});

describe("a caller that is not the parent", () => {
  const parent = { service: "shop", workflow: "order", id: "1", call: "0".repeat(32), attempt: 0 };
  const asParent = { metadata: { "muon-parent": "true" } };

  test("cannot name a parent without the metadata that sites remove", async () => {
    await using world = new ShippingWorld();
    await world.shipping(sleepsADay);
    const client = (await world.mesh()).client("shipping");
    for (const method of ["shipStart", "shipCancel", "shipResult"]) {
      await assert.rejects(client[method]({ id: "p", parent }), /Only flow.call can name the parent/);
      for (const wrong of [null, "shop", { ...parent, call: "x" }, { ...parent, attempt: -1 }]) {
        await assert.rejects(client[method]({ id: "p", parent: wrong }, asParent), {
          status: "invalid_argument",
        });
      }
    }
    await assert.rejects(client.shipStatus({ id: "p", parent }, asParent), { status: "invalid_argument" });
    assert.deepEqual(world.children(), []);
  });

  test("can neither read nor cancel a child as its parent", async () => {
    await using world = new ShippingWorld();
    const child = await world.shipping(sleepsADay);
    await (await world.node(callsShip({ id: "p" }))).run().start();
    await world.clock.advance(0);
    const client = (await world.mesh()).client("shipping");
    for (const method of ["shipCancel", "shipResult"]) {
      assert.deepEqual(await client[method]({ id: "p", parent }, asParent), { closed: "lost" });
    }
    assert.equal(await world.state(child.run("p")), "waiting");
  });

  test("only wakes the parent with a notice, and does not hide the true notice", async () => {
    await using world = new ShippingWorld();
    let tag;
    const readsTag = (next) => (call) => (tag = call.input.parent?.call ?? tag, next(call));
    await world.shipping(async (_, flow) => (await flow.sleep("work", 1_000), "true"), {
      interceptors: [readsTag],
    });
    const { run, mesh } = await world.node(callsShip());
    const notify = (fields) =>
      Array.fromAsync(
        mesh.call("shop", "Debug.Workflows", { workflow: "order", action: "childEnded", id: "1", ...fields }),
      );
    await run().start();
    await world.clock.advance(0);
    await assert.rejects(notify({ call: tag, ended: 1, value: "false" }), { status: "invalid_argument" });
    assert.deepEqual(await notify({ call: tag, ended: 1, id: "2" }), [{ isAwaited: false }]);
    for (const call of [tag, "0".repeat(32)]) await notify({ call, ended: 1 });
    assert.deepEqual([await world.state(run()), world.runRecord().notices], ["waiting", []]);
    // The child ends while the parent's read is on its way back.
    world.around = (perform) => perform().then((report) => world.sleep(1_500).then(() => report));
    await notify({ call: tag, ended: 1 });
    assert.deepEqual([await world.state(run(), 3_000), await run().result()], ["done", "true"]);
  });
});

describe("a child", () => {
  test("stays beyond its retention while its parent is blocked", async () => {
    await using world = new ShippingWorld();
    await world.shipping(sleepsADay, { retention: 5_000 });
    let isBroken = true;
    const { run } = await world.node(async (input, flow) => {
      const parcel = ship(flow, input);
      await flow.sleep("pause", MINUTE);
      return isBroken ? assert.fail("a bug") : await parcel;
    });
    await run().start("kept");
    assert.equal(await world.state(run(), 3 * DAY), "blocked");
    const { runs } = await world.operate("ship", { action: "select", for: "delete" });
    assert.equal((await world.operate("ship", { action: "delete", runs })).skipped, 1);
    isBroken = false;
    await run().resume();
    assert.equal(await world.until(run().result()), "kept");
    await world.clock.advance(60 * MINUTE);
    assert.deepEqual(world.children(), []);
  });

  test("is deleted after its retention if its parent is gone", async () => {
    await using world = new ShippingWorld();
    await world.shipping(sleepsADay, { retention: 5_000 });
    const { run, remove } = await world.node((_, flow) =>
      Promise.all([ship(flow), flow.sleep("pause", 1).then(() => assert.fail("a bug"))])
    );
    await run().start();
    await world.clock.advance(1);
    await remove("1");
    await world.clock.advance(DAY + 5_000);
    assert.deepEqual(world.children(), []);
  });

  test("that has undone a step is not deleted without force while it owes its notice", async () => {
    await using world = new ShippingWorld();
    await world.shipping(async (_, flow) => {
      await flow.step("book", () => {}, { undo() {} });
      await flow.sleep("work", MINUTE);
      throw new MuonError("not_found", "lost");
    });
    const parent = await world.node(callsShip({ id: "p" }));
    await parent.run().start();
    await world.clock.advance(0);
    await parent.stop();
    await world.clock.advance(MINUTE);
    await world.operate("ship", { action: "pause" });
    await world.clock.advance(MINUTE);
    await assert.rejects(world.operate("ship", { action: "delete", id: "p" }), /--force/);
  });

  for (const start of ["is confirmed", "has lost its response"]) {
    test(`whose start ${start}, and that is deleted, blocks its parent until resume starts it again`, async () => {
      await using world = new ShippingWorld();
      const keys = [];
      await world.shipping(async (_, flow) => {
        await flow.step("book", (_, { key }) => void keys.push(key));
        return keys.length === 1 ? assert.fail("a bug") : "packed";
      });
      const { run } = await world.node(callsShip({ id: "p" }));
      if (start !== "is confirmed") world.around = (perform) => perform().then(down);
      await run().start();
      await world.clock.advance(1_000);
      await world.operate("ship", { action: "delete", id: "p" });
      await world.clock.advance(start === "is confirmed" ? 0 : 3 * DAY);
      world.around = (perform) => perform();
      const { reason } = await world.status(run(), start === "is confirmed" ? 0 : DAY);
      assert.match(reason, /child "p" of shipping ship has been deleted or lost/);
      assert.deepEqual([await world.state(run(), DAY), keys.length], ["blocked", 1]);
      await run().resume();
      assert.deepEqual([await world.until(run().result()), keys], ["packed", [keys[0], keys[0]]]);
    });
  }

  test("that has expired is not started again by a delayed request", async () => {
    await using world = new ShippingWorld();
    await world.shipping(() => {}, { retention: 5_000 });
    const { run } = await world.node(callsShip());
    world.around = (perform) => world.calls.length === 1 ? down() : perform();
    await run().start();
    assert.deepEqual([await world.state(run(), MINUTE), world.children()], ["done", []]);
    assert.deepEqual([await world.repeatStart(), world.children()], [{ closed: "lost" }, []]);
  });

  for (const area of ["", "log/"]) {
    test(`whose store has lost ${area ? "its result" : "all of it"} blocks its parent at the next check`, async () => {
      await using world = new ShippingWorld();
      const child = async (_, flow) => (await flow.sleep("work", MINUTE), "packed");
      await world.shipping(child);
      const before = await world.node(callsShip());
      await before.run().start();
      await world.clock.advance(0);
      await before.stop();
      await world.clock.advance(MINUTE);
      const memory = world.shippingMemory;
      memory.commit(memory.list(`muon.flow/${area}`).map(({ key }) => ({ key, value: null })));
      const { run } = await world.node(callsShip());
      assert.match((await world.status(run(), 10 * MINUTE)).reason, /deleted or lost/);
      await run().resume();
      assert.equal(await world.until(run().result()), "packed");
    });
  }
});
