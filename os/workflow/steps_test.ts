import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError, safe } from "../../mod.ts";
import { DAY, MINUTE, never, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";

const fail = (status, detail = "no") => Promise.reject(new MuonError(status, detail));

describe("a step", () => {
  test("costs one commit and no read, and the start and the end one commit each", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const node = await world.node(async (count, flow) => {
      let sum = 0;
      for (let n = 1; n <= count; n++) sum += await flow.step(`add ${n}`, () => n);
      return sum;
    });
    node.operations.length = 0;
    await node.run().start(10);
    await world.clock.advance(0);
    // A busy node reads the pause flag once a second, for all its runs.
    assert.equal(node.operations.shift().key, "muon.flow/pause/shop/order/state");
    assert.deepEqual(node.operations.map(({ name }) => name), Array(12).fill("commit"));
    assert.deepEqual(node.operations[5].steps.filter(({ value }) => value).map(({ key }) => key), [
      "muon.flow/log/shop/order/1/000005",
    ]);
    assert.equal(await node.run().result(), 55);
  });

  test("runs once although the method is replayed, and its output is a decoded copy with its types", async () => {
    await using world = new WorkflowWorld();
    const output = { at: new Date(5), big: 2n ** 70n, bytes: new Uint8Array(5_000), set: new Set([1]) };
    const seen = [];
    let steps = 0;
    const { run } = await world.node(async (_, flow) => {
      const got = await flow.step("read", () => (steps++, output));
      seen.push(structuredClone(got));
      got.bytes.fill(1);
      await flow.sleep("pause", 1_000);
    });
    await run().start();
    assert.equal(await world.state(run(), 1_000), "done");
    assert.deepEqual([steps, seen, output.bytes[0]], [1, [output, output], 0]);
  });

  test("is repeated after a failure with the same key, and the run is parked meanwhile", async () => {
    await using world = new WorkflowWorld();
    const attempts = [];
    const { run } = await world.node((_, flow) =>
      flow.step(
        "charge",
        (_, attempt) => attempts.push(attempt) < 3 ? Promise.reject(new Error("down")) : "paid",
        {
          retry: { backoff: 10 * MINUTE, maxBackoff: DAY },
        },
      )
    );
    await run().start();
    const { state, open: [{ until, ...task }], started } = await world.status(run());
    assert.deepEqual([state, task], ["waiting", { type: "step", name: "charge" }]);
    assert.ok(until - started >= 5 * MINUTE && until - started <= 10 * MINUTE);
    await world.clock.advance(until - started - 1);
    assert.equal(attempts.length, 1);
    await world.clock.advance(21 * MINUTE);
    assert.equal(await run().result(), "paid");
    assert.deepEqual(attempts, [1, 2, 3].map((attempt) => ({ key: attempts[0].key, attempt })));
    assert.equal(world.logged(/step failed.*"workflow":"order".*"run":"1".*"step":"charge"/).length, 2);
  });

  test("has a key that no other step, undo, run, or later run with the same id has", async () => {
    await using world = new WorkflowWorld();
    const keys = [];
    const { run } = await world.node(async (_, flow) => {
      const undo = (_, output, { key, stepKey }) => keys.push(stepKey === output ? key : "wrong");
      for (const name of "ab") await flow.step(name, (_, { key }) => (keys.push(key), key), { undo });
      await fail("aborted");
    }, { retention: MINUTE });
    await Promise.all([run("1").start(), run("2").start()]);
    await world.clock.advance(MINUTE);
    await run("1").start();
    await world.clock.advance(0);
    assert.equal(new Set(keys.filter((key) => /^[\da-f]{64}$/.test(key))).size, 12);
  });

  for (
    const [status, expected] of [["not_found", 1], ["aborted", 1], ["unavailable", 3], [
      "resource_exhausted",
      3,
    ]]
  ) {
    test(`that fails with ${status} has ${expected} of 3 attempts, and the method can catch its error`, async () => {
      await using world = new WorkflowWorld();
      let attempts = 0;
      const { run } = await world.node((_, flow) =>
        flow.step("a", () => (attempts++, fail(status)), { retry: { attempts: 3 } })
          .catch((error) => [error instanceof MuonError, error.status, error.detail])
      );
      await run().start();
      assert.deepEqual([await world.until(run().result()), attempts], [[true, status, "no"], expected]);
    });
  }

  test("is aborted and no longer awaited after its timeout, and keeps its run until then", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const contexts = [];
    const method = (_, flow) =>
      flow.step("slow", (ctx) => (contexts.push(ctx), never()), { retry: { attempts: 1 } }).catch((
        { status },
      ) => status);
    const { run } = await world.node(method);
    const other = await world.node(method);
    await run().start();
    assert.deepEqual((await world.status(run())).open, [{ type: "step", name: "slow" }]);
    assert.deepEqual((await world.status(other.run(), 5 * MINUTE - 1)).open, [{
      type: "step",
      name: "slow",
    }]);
    assert.deepEqual(contexts.map((ctx) => [ctx.remaining(), ctx.signal.aborted]), [[1, false]]);
    await world.clock.advance(1);
    assert.deepEqual([await run().result(), contexts[0].signal.aborted], ["deadline_exceeded", true]);
  });

  for (
    const [what, output, reason] of [
      ["too large", new Uint8Array(262_144), /262149 bytes, more than 262144/],
      ["no data", { close() {} }, /close/],
    ]
  ) {
    test(`whose output is ${what} fails for good, and is undone`, async () => {
      await using world = new WorkflowWorld();
      const done = [];
      const { run } = await world.node(
        (_, flow) =>
          flow.step("a", () => (done.push("do"), output), { undo: () => (done.push("undo"), output) }),
        { onFault: "fail" },
      );
      await run().start();
      await assert.rejects(run().result(), {
        status: "invalid_argument",
        message: /output of the step "a"/,
        detail: reason,
      });
      assert.deepEqual(done, ["do", "undo"]);
    });
  }

  test("has no deadline if its timeout is longer than a timer can be", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((timeout, flow) =>
      flow.step("a", (ctx) => ctx.deadline ?? "none", { timeout })
    );
    for (const timeout of [30 * DAY, Infinity]) {
      await run(`${timeout}`).start(timeout);
      assert.equal(await run(`${timeout}`).result(), "none");
    }
  });

  test("that the method has not awaited gets one attempt before the run ends", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) => {
      void flow.step("slow", () => world.sleep(500)).then(() => flow.step("after the end", () => {}));
      void flow.step("broken", () => fail("unavailable"));
      void flow.sleep("long", DAY);
      return "early";
    });
    await run().start();
    assert.deepEqual([await world.state(run(), 499), await world.state(run(), 1)], ["running", "done"]);
    assert.deepEqual(world.journalEntries().map(({ kind, name }) => name ?? kind), [
      "start",
      "broken",
      "slow",
      "end",
    ]);
  });
});

describe("parallel steps", () => {
  test("end in the recorded order in every replay, however long their chains of promises are", async () => {
    await using world = new WorkflowWorld();
    const orders = [];
    const { run } = await world.node(async (_, flow) => {
      const order = [];
      const chain = async (name, ms, hops) => {
        await flow.step(name, () => world.sleep(ms));
        for (let hop = 0; hop < hops; hop++) await undefined;
        order.push(name);
        return name;
      };
      const chains = [chain("a", 30, 0), chain("b", 10, 1_000), chain("c", 20, 0)];
      order.push(`winner ${await Promise.race(chains)}`);
      await Promise.all(chains);
      orders.push(order.join());
      await flow.sleep("pause", 100);
    });
    await run().start();
    await world.until(run().result());
    assert.deepEqual(orders, ["b,winner b,c,a", "b,winner b,c,a"]);
  });

  test("share commits, which stay small enough for every store", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async ([count, size], flow) => {
      const all = (ask) => Promise.all(Array.from({ length: count }, (_, n) => ask(n)));
      await all((n) => flow.step(`step ${n}`, () => new Uint8Array(size)));
      await all((n) => flow.sleep(`sleep ${n}`, 1_000));
    });
    await run("many").start([130, 0]);
    await run("large").start([8, 250_000]);
    assert.equal((await world.status(run("many"))).open.length, 100);
    assert.equal(world.journalEntries("many").length, 261);
    assert.ok(world.keys("log/shop/order/many/").length <= 8);
    assert.deepEqual([await world.state(run("many"), 1_000), await world.state(run("large"))], [
      "done",
      "done",
    ]);
  });

  test("go on while another step runs: sleeps end and retries begin in time", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) => {
      const began = flow.now();
      const retry = { backoff: 200 };
      return Promise.all([
        flow.step("slow", () => world.sleep(2_000)),
        flow.sleep("short", 700),
        flow.step("flaky", (_, { attempt }) => attempt > 1 || fail("internal"), { retry }),
      ].map((task) => task.then(() => flow.now() - began)));
    });
    await run().start();
    const [slow, short, flaky] = await world.until(run().result());
    assert.deepEqual([slow, short, flaky >= 100 && flaky <= 200], [2_000, 700, true]);
  });

  test("fail the run if all steps of Promise.any fail", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) =>
      Promise.any(["a", "b"].map((name) => flow.step(name, () => fail("not_found", name))))
    );
    await run().start();
    await assert.rejects(run().result(), { status: "not_found", detail: "a" });
  });
});

describe("a sleep", () => {
  for (const polls of [false, true]) {
    test(`ends on time, at a date, and after a jump of the clock${polls ? ", on a store that is polled" : ""}`, async () => {
      await using world = new WorkflowWorld({ polls });
      const { run } = await world.node(async (_, flow) => {
        const began = flow.now();
        const times = [];
        for (const time of [-5, 250, new Date(began + 7_777), new Date(0), 30 * DAY]) {
          await flow.sleep(`sleep ${times.length}`, time);
          times.push(flow.now() - began);
        }
        return times.slice(0, -1);
      });
      await run().start();
      const { open, started } = await world.status(run(), 10_000);
      assert.deepEqual(open, [{ type: "sleep", name: "sleep 4", until: started + 7_777 + 30 * DAY }]);
      world.clock.jump(30 * DAY);
      assert.equal(await world.state(run(), 1_000), "done");
      assert.deepEqual(await run().result(), [0, 250, 7_777, 7_777]);
    });
  }

  test("without an end has no time in the store", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) =>
      Promise.all([flow.sleep("a", Infinity), flow.sleep("b", 1e30)])
    );
    await run().start();
    assert.deepEqual([await world.state(run(), MINUTE), world.keys("due")], ["waiting", []]);
  });
});

describe("the error of a run", () => {
  const errors = { Lost: { status: "resource_exhausted", data: z.object({ at: z.date() }) } };

  test("keeps its type and data if it is declared", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((_, flow) => Promise.reject(flow.error("Lost", { at: new Date(1) })), {
      errors,
    });
    await run().start();
    const { error } = await safe(run().result());
    assert.deepEqual([error.status, error.type, error.data], ["resource_exhausted", "Lost", {
      at: new Date(1),
    }]);
  });

  test("is aborted if a step has failed, and its text stays inside and loses its secrets", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node((inner, flow) =>
      flow.step(
        "save",
        (ctx) =>
          inner
            ? ctx.client("shop").orderStatus({ id: "none" })
            : fail("unavailable", "postgres://a:hunter2@db"),
        { retry: { attempts: 1 } },
      ), { onFault: "fail" });
    for (const inner of [true, false]) {
      await run(`${inner}`).start(inner);
      await assert.rejects(run(`${inner}`).result(), {
        status: "aborted",
        detail: 'The run has failed in the step "save"',
      });
    }
    assert.match((await run("false").status()).reason, /step "save": .*postgres:\/\/a:.*@db/);
    assert.equal(world.logged(/run failed/).length, 2);
    for (const { value } of world.memory.list("")) {
      assert.doesNotMatch(new TextDecoder().decode(value), /hunter2/);
    }
  });

  test("keeps its status if its details cannot be recorded", async () => {
    await using world = new WorkflowWorld();
    const details = [{ type: "rows", value: "x".repeat(300_000) }];
    const { run } = await world.node(() => Promise.reject(new MuonError("not_found", "no", { details })));
    await run().start();
    await assert.rejects(run().result(), {
      status: "not_found",
      detail: "no (its details cannot be recorded)",
    });
  });
});
