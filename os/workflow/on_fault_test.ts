import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../mod.ts";
import { MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { workflowSettingsOf } from "./options.ts";

const BLOCK = { onFault: "block" };
const HOUR = 60 * MINUTE;

function fail(status) {
  throw new MuonError(status, `it is ${status}`);
}

/** Returns a method that charges, and then runs `rest`. `effects` gets the charges and refunds. */
function order(effects, rest) {
  return async (_, flow) => {
    await flow.step("charge", () => void effects.push("charge"), { undo: () => void effects.push("refund") });
    return await rest(flow);
  };
}

describe('with onFault: "block"', () => {
  const faults = {
    "a typo": [() => undefined.mail, /undefined/],
    "unimplemented": [() => fail("unimplemented"), /unimplemented/],
    "unauthenticated": [() => fail("unauthenticated"), /unauthenticated/],
    "a misspelt field in a call": [
      (ctx) => ctx.client("shop").orderStatus({ di: "1" }),
      /does not fit its schema/,
    ],
    "an output that cannot be encoded": [() => new Response("ok"), /cannot be recorded/],
    "an output that is too large": [() => "x".repeat(300_000), /cannot be recorded/],
  };
  for (const [what, [work, reason]] of Object.entries(faults)) {
    test(`${what} blocks a run until its fix, and fails a run with "fail"`, async () => {
      await using world = new WorkflowWorld();
      const effects = [];
      const methodWith = (work) => order(effects, (flow) => flow.step("review", work));
      const bad = await world.node(methodWith(work), BLOCK);
      await bad.run().start();
      const status = await world.status(bad.run(), 20 * MINUTE);
      assert.deepEqual([status.state, status.open.map(({ name }) => name)], ["blocked", ["review"]]);
      assert.match(status.reason, /^An attempt of the step "review" has failed/);
      assert.match(status.reason, reason);
      await bad.stop();
      const fixed = await world.node(methodWith(() => "sent"), BLOCK);
      await fixed.run().resume();
      assert.deepEqual([await world.state(fixed.run()), await fixed.run().result(), effects], [
        "done",
        "sent",
        ["charge"],
      ]);
      await fixed.stop();
      const { run } = await world.node(methodWith(work), { onFault: "fail" });
      await run("2").start();
      assert.deepEqual([await world.state(run("2"), 20 * MINUTE), effects.at(-1)], ["failed", "refund"]);
    });
  }

  test("an undo that meets a fault still waits for an operator", async () => {
    await using world = new WorkflowWorld();
    let undos = 0;
    const undo = () => ++undos && fail("unimplemented");
    const { run } = await world.node(
      (_, flow) => flow.step("charge", () => fail("not_found"), { undo }),
      BLOCK,
    );
    await run().start();
    assert.deepEqual([await world.state(run(), 3 * HOUR), undos], ["blocked", 1]);
  });

  test("a blocked step is tried with its key after growing delays, and a cancellation undoes its run", async () => {
    await using world = new WorkflowWorld();
    const effects = [];
    const keys = new Set();
    const minutes = [];
    const began = world.clock.now();
    const work = (_, { key }) => {
      keys.add(key);
      minutes.push((world.clock.now() - began) / MINUTE);
      fail("unimplemented");
    };
    const { run } = await world.node(order(effects, (flow) => flow.step("a", work)), BLOCK);
    await run().start();
    await world.clock.advance(4 * HOUR);
    assert.deepEqual([minutes, keys.size], [[0, 1, 3, 7, 15, 31, 63, 123, 183], 1]);
    await run().cancel();
    assert.deepEqual([await world.state(run()), effects], ["canceled", ["charge", "refund"]]);
  });

  for (
    const [what, status, retry] of [
      ["a final error", "not_found", undefined],
      ["the end of its own attempts", "unavailable", { attempts: 3 }],
      ["any error of its only attempt", "unimplemented", { attempts: 1 }],
    ]
  ) {
    test(`a step still throws after ${what}`, async () => {
      await using world = new WorkflowWorld();
      const method = (_, flow) =>
        flow.step("a", () => fail(status), { retry }).catch((error) => error.status);
      const { run } = await world.node(method, BLOCK);
      await run().start();
      assert.deepEqual([await world.state(run(), MINUTE), await run().result()], ["done", status]);
    });
  }

  test("a declared error is no fault, whatever its status", async () => {
    await using world = new WorkflowWorld();
    const method = (_, flow) => flow.step("a", () => Promise.reject(flow.error("Expired")));
    const { run } = await world.node(method, {
      ...BLOCK,
      errors: { Expired: { status: "unauthenticated" } },
    });
    await run().start();
    assert.equal(await world.state(run()), "failed");
  });

  test("running steps are recorded before the block, and no step begins meanwhile", async () => {
    await using world = new WorkflowWorld();
    const done = [];
    let isMended = false;
    const { run } = await world.node((_, flow) =>
      Promise.all([
        ...Array.from({ length: 150 }, (_, n) =>
          flow.step(`mail ${n}`, () => isMended || fail("unimplemented"))),
        flow.step("slow", () =>
          world.sleep(30_000).then(() => done.push("slow")))
          .then(() => flow.step("next", () => done.push("next"))),
      ]), BLOCK);
    await run().start();
    assert.deepEqual([await world.state(run(), 29_999), await world.state(run(), 1)], ["running", "blocked"]);
    assert.deepEqual([done, world.journalEntries().filter(({ kind }) => kind === "retry").length], [
      ["slow"],
      150,
    ]);
    await world.clock.advance(4 * MINUTE);
    assert.deepEqual([done, world.runRecord().due - world.clock.wall()], [["slow", "next"], 4 * MINUTE]);
    isMended = true;
    assert.equal(await world.state(run(), 4 * MINUTE), "done");
  });

  test("the fault of a step that has lost a race does not keep its run from ending", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) =>
      Promise.race([
        flow.step("broken", () => fail("unimplemented")),
        flow.step("slow", () => world.sleep(100).then(() => "slow")),
      ]), BLOCK);
    await run().start();
    assert.deepEqual([await world.state(run(), 100), await run().result()], ["done", "slow"]);
  });

  test("a full journal blocks its run until an operator acts", async () => {
    await using world = new WorkflowWorld();
    const effects = [];
    const method = order(effects, async (flow) => {
      for (let n = 0;; n++) await flow.step(`${n}`, () => new Uint8Array(260_000));
    });
    const { run } = await world.node(method, BLOCK);
    await run().start();
    const { state, reason } = await world.status(run(), 2 * HOUR);
    assert.deepEqual([state, effects, world.logged(/run blocked/).length], ["blocked", ["charge"], 1]);
    assert.match(reason, /has reached its limit/);
    await run().cancel();
    assert.deepEqual([await world.state(run()), effects], ["canceled", ["charge", "refund"]]);
  });
});

test("attempts that are repeated do not count towards the facts of a journal", async () => {
  await using world = new WorkflowWorld();
  const unavailable = new MuonError("unavailable", "away");
  const mail = (_, { attempt }) => attempt > 101 || Promise.reject(unavailable);
  const retry = { attempts: Infinity, backoff: 0 };
  const { run } = await world.node(async (_, flow) => {
    await Promise.all(Array.from({ length: 100 }, (_, n) => flow.step(`mail ${n}`, mail, { retry })));
    await flow.sleep("s", MINUTE);
  });
  await run().start();
  assert.equal(await world.state(run(), MINUTE), "done");
  assert.ok(world.journalEntries().length > 10_000);
});

test("onFault must be block or fail", () => {
  assert.throws(
    () => workflowSettingsOf({ onFault: "blok" }),
    /onFault must be "block" or "fail": current value is "blok"/,
  );
});
