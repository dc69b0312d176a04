import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../../mod.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { debugAsOwner } from "../../../tests/support/owner_debug.ts";
import { bearer, statusOf } from "../../../tests/support/worlds/auth_world.ts";
import { DAY, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { accountOf, allow, allowAnyone, auth, starterOf, workflowCallOf } from "../../mod.ts";
import { joinResponseMessages } from "../inspect/messages.ts";
import { RUN_ID } from "./schemas.ts";
import { isAccountScopedId, publicId, storedId } from "../store/run_id.ts";

const signals = { go: z.void() };
const GUARDED = { signals, interceptors: [allow("*")] };
const OWNED = { ...GUARDED, perAccount: true };

const login = async ({ service }, id, scopes = []) => bearer(await service.use(auth).issue({ id, scopes }));
const withKey = (name) => ({ metadata: { "muon-account": name } });

async function report(_, flow) {
  await flow.wait("go", "go");
  return await flow.step(
    "read",
    (ctx) => `${flow.id} of ${ctx.metadata.get("muon-account") ?? accountOf(ctx).id}`,
  );
}

/** Returns what each operation but `start` responds to a caller. */
function attempts(run, caller) {
  const calls = [
    run.status(caller),
    run.result(caller),
    run.send("go", undefined, caller),
    run.resume(caller),
    run.cancel(caller),
  ];
  return Promise.all(calls.map(statusOf)).then((all) => [...new Set(all)]);
}

describe("with perAccount", () => {
  test("another account finds nothing under the same id, and gets a run of its own", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node(report, OWNED);
    const [ada, bob] = [await login(node, "ada"), await login(node, "bob")];
    const run = node.run("2030-01");
    await run.start(1, ada);
    assert.deepEqual(await attempts(run, bob), ["not_found"]);
    await run.start(2, bob);
    await run.start(1, ada);
    await assert.rejects(run.start(2, ada), { status: "already_exists", detail: /"2030-01"/ });
    for (const caller of [ada, bob]) await run.send("go", undefined, caller);
    assert.deepEqual([await run.result(ada), await run.result(bob)], ["2030-01 of ada", "2030-01 of bob"]);
    assert.equal((await run.status(ada)).id, "2030-01");
    await assert.rejects(run.cancel(ada), { detail: 'The run "2030-01" is done, so it cannot be canceled' });
    await world.clock.advance(31 * DAY);
    assert.deepEqual(world.keys(), []);
  });

  test("a token counts for more than a name in the metadata", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node(report, OWNED);
    await node.run().start(undefined, await login(node, "ada"));
    const { metadata } = await login(node, "bob");
    assert.deepEqual(await attempts(node.run(), { metadata: { ...metadata, "muon-account": "ada" } }), [
      "not_found",
    ]);
  });

  test("only a token with the scope muon:runs may name another account", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node(report, OWNED);
    const [ada, bob, courier] = [
      await login(node, "ada"),
      await login(node, "bob"),
      await login(node, "courier", ["muon:runs"]),
    ];
    const adas = node.run("1", { account: "ada" });
    await assert.rejects(adas.start(undefined, bob), { status: "permission_denied" });
    await adas.start(undefined, courier);
    assert.deepEqual(await attempts(adas, bob), ["permission_denied"]);
    assert.deepEqual(await attempts(node.run(), courier), ["not_found"]);
    await adas.send("go", undefined, courier);
    assert.deepEqual([await node.run().result(ada), await adas.result(ada)], ["1 of ada", "1 of ada"]);
  });

  test("the steps of a run that a service starts for an account see that account, without the service's scopes", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node((_, flow) => flow.step("who", accountOf), OWNED);
    const [courier, adas] = [await login(node, "courier", ["muon:runs"]), node.run("1", { account: "ada" })];
    for (const run of [adas, node.run()]) await run.start(undefined, courier);
    assert.deepEqual(await adas.result(courier), { id: "ada", scopes: [], claims: {} });
    assert.deepEqual((await node.run().result(courier)).scopes, ["muon:runs"]);
  });

  test("the name of an API key is an account, and a caller without any is refused", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(report, { signals, perAccount: true, interceptors: [allowAnyone] });
    await run().start(undefined, withKey("partner"));
    assert.deepEqual(await attempts(run(), withKey("rival")), ["not_found"]);
    for (const caller of [{}, withKey("")]) {
      assert.deepEqual(await attempts(run(), caller), ["unauthenticated"]);
      await assert.rejects(run().start(undefined, caller), /belong to accounts/);
    }
    await run("1", { account: "partner" }).send("go");
    assert.equal(await run().result(withKey("partner")), "1 of partner");
  });

  test("a run from before the option stays with its starter, also one of eefecb9", async () => {
    await using world = new WorkflowWorld();
    const before = await world.node(report, GUARDED);
    const [ada, bob] = [await login(before, "ada"), await login(before, "bob")];
    for (const id of ["1", "2"]) await before.run(id).start(undefined, ada);
    await before.stop();
    world.changeRunRecord({ account: undefined }, "2");
    const { run } = await world.node(report, OWNED);
    for (const id of ["1", "2"]) {
      assert.deepEqual(await attempts(run(id), bob), ["not_found"]);
      await run(id).start(undefined, ada);
      await run(id).send("go", undefined, ada);
      assert.equal(await run(id).result(ada), `${id} of ada`);
    }
    assert.deepEqual(world.keys("run"), ["run/1", "run/2"]);
  });

  test("a start whose earlier run is deleted meanwhile makes a run of the account", async () => {
    await using world = new WorkflowWorld();
    const before = await world.node(() => {}, GUARDED);
    const ada = await login(before, "ada");
    await before.run().start(undefined, ada);
    await world.clock.advance(0);
    const node = await world.node(report, OWNED);
    let reads = 0;
    node.around = async (perform, { key }) => {
      if (key.endsWith("/run/shop/order/1") && ++reads === 2) await before.remove("1");
      return await perform();
    };
    await node.run().start(undefined, ada);
    assert.deepEqual(world.keys("run"), [`run/${storedId("1", "ada")}`]);
  });

  test("a node without the option can neither name a run nor take its id", async () => {
    await using world = new WorkflowWorld();
    const [node, without] = [await world.node(report, OWNED), await world.node(report, GUARDED)];
    const [ada, bob] = [await login(node, "ada"), await login(node, "bob")];
    await node.run().start(undefined, ada);
    assert.deepEqual(await attempts(without.run(), bob), ["not_found"]);
    assert.deepEqual(await attempts(without.run(storedId("1", "ada")), bob), ["invalid_argument"]);
    assert.deepEqual(await attempts(without.run("1", { account: "ada" }), bob), ["invalid_argument"]);
    await without.run().start(undefined, bob);
    await node.run().send("go", undefined, ada);
    assert.deepEqual([await node.run().result(ada), world.runRecord(storedId("1", "ada")).format], [
      "1 of ada",
      3,
    ]);
  });

  test("a child belongs to the account of its parent", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node((_, flow) => flow.call("report", "pack", 1, { id: "r" }), {
      ...OWNED,
      pack: { method: report, options: OWNED },
    });
    const callers = [await login(node, "ada"), await login(node, "bob")];
    for (const caller of callers) await node.run().start(undefined, caller);
    await world.clock.advance(0);
    const request = { workflow: "order", action: "export", id: "1", account: "ada" };
    const { facts } = await joinResponseMessages(await debugAsOwner(world, "Debug.Workflows", request));
    assert.deepEqual(facts.at(-1).child, { workflow: "pack", id: "r" }, "An export names no account");
    for (const caller of callers) await node.client.pack("r").send("go", undefined, caller);
    assert.deepEqual(await Promise.all(callers.map((caller) => node.run().result(caller))), [
      "r of ada",
      "r of bob",
    ]);
  });

  test("a child without the option belongs to nobody, and remembers who has started its parent", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node((_, flow) => flow.call("report", "pack", 1, { id: "r" }), {
      ...OWNED,
      pack: { method: () => {} },
    });
    await node.run().start(undefined, await login(node, "ada"));
    await world.clock.advance(0);
    assert.equal(world.runRecord("r", "pack").account, "ada");
  });

  test("retry() reaches the run of an account only if it names that account", async () => {
    await using world = new WorkflowWorld();
    let attempts = 0;
    const { run } = await world.node(() => ++attempts > 1 || assert.fail(new MuonError("aborted", "a bug")), {
      perAccount: true,
    });
    await run("1", { account: "ada" }).start();
    await world.clock.advance(0);
    for (const other of [run("1"), run("1", { account: "bob" })]) {
      await assert.rejects(other.retry(), { status: "not_found" });
    }
    await assert.rejects(run(storedId("1", "ada")).retry(), { status: "invalid_argument" });
    await run("1", { account: "ada" }).retry();
    assert.equal(await world.until(run("1", { account: "ada" }).result()), true);
  });

  test("without an account, the error lists the first ten accounts that have the id", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(() => {}, { perAccount: true });
    for (let n = 0; n < 11; n++) await run("1", { account: `user ${n}` }).start();
    const show = async () =>
      await joinResponseMessages(
        await debugAsOwner(world, "Debug.Workflows", { workflow: "order", action: "show", id: "1" }),
      );
    await assert.rejects(show(), /These have a run "1": ("user \d+", ){10}and maybe others/);
  });

  test("must be true or false", async () => {
    await using world = new WorkflowWorld();
    await assert.rejects(world.node(report, { perAccount: "yes" }), /perAccount must be true or false/);
  });
});

test("a guard sees who has started a run", async () => {
  await using world = new WorkflowWorld();
  const seen = [];
  const fourEyes = (next) => async (call) => {
    const starter = await starterOf(call);
    seen.push(starter);
    if (workflowCallOf(call).operation !== "send" || starter !== accountOf(call).id) return next(call);
    throw new MuonError("permission_denied", "Somebody else must approve");
  };
  const node = await world.node(report, { signals, interceptors: [allow("*"), fourEyes] });
  const [ada, bob] = [await login(node, "ada"), await login(node, "bob")];
  await node.run().start(undefined, ada);
  await assert.rejects(node.run().send("go", undefined, ada), /Somebody else/);
  await node.run().send("go", undefined, bob);
  assert.deepEqual([seen, await starterOf({ definition: {} }), await starterOf({})], [
    [undefined, "ada", "ada"],
    undefined,
    undefined,
  ]);
});

for (const operation of ["send", "ask", "cancel", "resume", "status", "result", "watch"]) {
  test(`${operation} does not reach a run that another account has started since the guard looked`, async () => {
    await using world = new WorkflowWorld();
    let afterLook;
    const looks = (next) => async (call) => {
      await starterOf(call);
      const meanwhile = afterLook;
      afterLook = undefined;
      await meanwhile?.();
      await starterOf(call);
      return next(call);
    };
    const node = await world.node(report, { signals, reuseId: true, interceptors: [allow("*"), looks] });
    const [ada, bob] = [await login(node, "ada"), await login(node, "bob")];
    const call = async (run) => {
      if (operation === "watch") return await run.watch(ada)[Symbol.asyncIterator]().next();
      const signal = ["send", "ask"].includes(operation) ? ["go", undefined] : [];
      return await world.until(run[operation](...signal, ada));
    };

    afterLook = () => node.run("new").start(undefined, ada);
    await assert.rejects(call(node.run("new")), { status: "not_found" });

    await node.run("reused").start(undefined, bob);
    await node.run("reused").cancel(bob);
    afterLook = () => node.run("reused").start(undefined, ada);
    await assert.rejects(call(node.run("reused")), { status: "not_found" });

    await world.clock.advance(0);
    for (const id of ["new", "reused"]) assert.equal((await node.run(id).status(ada)).state, "waiting");
  });
}

test("a step sees the name of the API key that has started its run", async () => {
  await using world = new WorkflowWorld();
  const { run } = await world.node(report, { signals });
  await run().start(undefined, withKey("partner"));
  await run().send("go");
  assert.equal(await run().result(), "1 of partner");
});

test("the stored id of a run of an account never changes", () => {
  assert.equal(storedId("1", "ada"), `1@ec011555d6e086b13b442e1ed675eadc${".".repeat(95)}`);
});

test("no caller can give a stored id of an account, and no two pairs of id and account share one", () => {
  const random = seeded(1);
  const text = (most) =>
    Array.from(
      { length: 1 + Math.floor(random.next() * most) },
      () => [..."@.a/ü😀"][Math.floor(random.next() * 6)],
    ).join("");
  const pairs = new Map();
  for (let n = 0; n < 2_000; n++) {
    const [id, account] = [text(n % 2 ? 3 : 70), text(3)];
    if (!RUN_ID.accepts(id)) continue;
    const stored = storedId(id, account);
    assert.deepEqual([RUN_ID.accepts(stored), isAccountScopedId(stored), publicId(stored), publicId(id)], [
      false,
      true,
      id,
      id,
    ]);
    assert.deepEqual(pairs.get(stored) ?? [id, account], [id, account]);
    pairs.set(stored, [id, account]);
  }
});
