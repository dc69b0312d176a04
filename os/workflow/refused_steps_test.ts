/** What a step may no longer do: call a service that refuses it, or write after its run was canceled. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { Method, MuonError, Service } from "../../mod.ts";
import { statusOf } from "../../tests/support/worlds/auth_world.ts";
import { MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { DELETE_ENTRY, deleteMany, event, kv, rewrite, transaction } from "../mod.ts";

describe("permission_denied", () => {
  const deny = () => Promise.reject(new MuonError("permission_denied", "This key may not book parcels"));
  const callGuarded = (ctx) => ctx.client("shipping").book();

  async function shop(ship, options = {}) {
    const world = new WorkflowWorld();
    const state = { isAllowed: false, refunds: 0 };
    @Service("shipping")
    class Shipping {
      @Method({ interceptors: [(next) => (call) => state.isAllowed ? next(call) : deny()] })
      book() {}

      @Method({ errors: { Embargo: { status: "permission_denied" } } })
      bookAbroad(_, ctx) {
        throw ctx.error("Embargo");
      }
    }
    await world.serve((one) => one.handle(Shipping));
    const { run } = await world.node(async (_, flow) => {
      await flow.step("charge", () => {}, { undo: () => void state.refunds++ });
      await flow.sleep("pack", 1_000);
      await ship(flow);
    }, options);
    await run().start();
    await world.clock.advance(0);
    return Object.assign(world, { shipping: state, run: run() });
  }

  test("of a called service blocks the run, which goes on when it has the right", async () => {
    for (const options of [{}, { retry: { attempts: 1 } }]) {
      await using world = await shop((flow) => flow.step("ship", callGuarded, options));
      const { state, reason } = await world.status(world.run, 5 * MINUTE);
      assert.equal(state, "blocked");
      assert.match(reason, /may not book parcels/);
      world.shipping.isAllowed = true;
      await world.run.resume();
      assert.deepEqual([await world.state(world.run, MINUTE), world.shipping.refunds], ["done", 0]);
    }
  });

  test("undoes the run if it is declared or the workflow's own, with onFault fail, and in a run of 0.1.0", async () => {
    for (
      const [work, options, isOld] of [
        [(ctx) => ctx.client("shipping").bookAbroad()],
        [deny],
        [callGuarded, { onFault: "fail" }],
        [callGuarded, {}, true],
      ]
    ) {
      await using world = await shop((flow) => flow.step("ship", work), options);
      if (isOld) world.markAsOld();
      assert.deepEqual([await world.state(world.run, MINUTE), world.shipping.refunds], ["failed", 1]);
    }
  });

  test("can be caught by the method after the step's own attempts", async () => {
    await using world = await shop((flow) =>
      flow.step("ship", callGuarded, { retry: { attempts: 1 } }).catch(() => {})
    );
    assert.equal(await world.state(world.run, MINUTE), "done");
  });
});

describe("a canceled step", () => {
  const notes = kv("notes", z.string());

  /** Returns the status of a write in a step that has been ended, and the value afterwards. */
  async function lateWrite(write, end = (node) => node.run().cancel()) {
    await using world = new WorkflowWorld();
    let status;
    const node = await world.node((_, flow) =>
      flow.step("answer", async (ctx) => {
        await new Promise((resolve) => ctx.signal.addEventListener("abort", resolve));
        status = await statusOf(write(ctx, ctx.use(notes)));
      })
    );
    await node.service.use(notes).set("a", "newer");
    await node.run().start();
    await world.clock.advance(0);
    await end(node);
    await world.clock.advance(MINUTE);
    return [status, await node.service.use(notes).get("a")];
  }

  test("cannot set or delete, and neither can a step whose lease has ended", async () => {
    const set = (_, bucket) => bucket.set("a", "late");
    for (
      const write of [
        set,
        (_, bucket) => bucket.delete("a"),
        (ctx) => transaction(ctx, (tx) => tx.use(notes).set("a", "late")),
        (_, bucket) => deleteMany(bucket, { prefix: "a" }),
        (_, bucket) => rewrite(bucket, () => "late"),
      ]
    ) assert.deepEqual(await lateWrite(write), ["canceled", "newer"]);
    assert.deepEqual(await lateWrite(set, (node) => node.cut()), ["canceled", "newer"]);
  });

  test("can write conditionally, or through a detached context", async () => {
    for (
      const write of [
        (_, bucket) => bucket.update("a", () => "late"),
        async (_, bucket) => bucket.set("a", "late", { revision: (await bucket.entry("a")).revision }),
        (ctx) =>
          transaction(ctx, async (tx) => await tx.use(notes).get("b") ?? tx.use(notes).set("a", "late")),
        (ctx) => ctx.detach().use(notes).set("a", "late"),
      ]
    ) assert.deepEqual(await lateWrite(write), ["ok", "late"]);
    assert.deepEqual(await lateWrite((_, bucket) => bucket.update("a", () => DELETE_ENTRY)), [
      "ok",
      undefined,
    ]);
  });

  const append = (text) => (old) => `${old} ${text}`;
  const CONDITIONAL_WRITES = {
    update: (ctx) => ctx.use(notes).update("a", append("late")),
    "update with an async function": (ctx) =>
      ctx.use(notes).update("a", (old) => Promise.resolve(append("late")(old))),
    "update with an event": (ctx) =>
      ctx.use(notes).update("a", append("late"), { publish: event("ended", 1) }),
    transaction: (ctx) => transaction(ctx, (tx) => tx.use(notes).update("a", append("late"))),
    "transaction with updates side by side": (ctx) =>
      transaction(
        ctx,
        (tx) => Promise.all(["la", "te"].map((text) => tx.use(notes).update("a", append(text)))),
      ),
  };
  for (const [what, write] of Object.entries(CONDITIONAL_WRITES)) {
    test(`can write with ${what} while others update the key`, async () => {
      const [status, value] = await lateWrite(async (ctx) => {
        const others = Array.from({ length: 5 }, () => ctx.detach().use(notes).update("a", append("other")));
        await Promise.all([write(ctx), ...others]);
      });
      assert.deepEqual([status, value.replaceAll(/other| /g, ""), value.match(/other/g).length], [
        "ok",
        "newerlate",
        5,
      ]);
    });
  }
});
