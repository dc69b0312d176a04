import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { stores } from "../kv/stores.ts";

const by = (customer) => customer;

/** Runs that take a second. `began` has the id and time of each. The first letter of an id is its key. */
function timed(world) {
  const zero = world.clock.now();
  const began = [];
  const method = async (_, flow) => {
    await flow.step("begin", () => began.push(`${flow.id} ${world.clock.now() - zero}`));
    await flow.sleep("work", 1_000);
    if (flow.id.endsWith("bug")) throw new Error("bug");
  };
  const node = (limit) => world.node(method, { signals: { go: z.void() }, ...limit && { limit } });
  const start = async ({ run }, ...ids) => {
    for (const id of ids) await run(id).start(id[0]);
    await world.clock.advance(0);
  };
  return { began, node, start };
}

describe("the limit of a workflow", () => {
  test("admits a number of runs for each key over all nodes, in order, and a full key delays no other", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const { began, node, start } = timed(world);
    const nodes = [await node({ by, runs: 2 }), await node({ by, runs: 2 })];
    for (const [n, id] of ["a1", "a2", "a3", "a3", "a4", "a5", "b1"].entries()) await start(nodes[n % 2], id);
    await nodes[0].run("a3").send("go");
    const { state, reason } = await world.status(nodes[0].run("a3"));
    assert.deepEqual([state, reason], ["waiting", "Its key has as many runs as the limit allows"]);
    await world.clock.advance(3_000);
    assert.deepEqual(began.sort(), ["a1 0", "a2 0", "a3 1000", "a4 1000", "a5 2000", "b1 0"]);
    assert.deepEqual([world.keys("gate"), world.keys("queue")], [[], []]);
  });

  test("takes the numbers of each key from functions, and the latest start sets them", async () => {
    await using world = new WorkflowWorld();
    const { began, node, start } = timed(world);
    const runs = { a: 1, b: 2, c: Infinity };
    const shop = await node({ by, runs: (key) => runs[key], rate: (key) => key === "c" ? "1/s" : 1_000 });
    await start(shop, "a1", "a2", "a3", "b1", "b2", "b3", "c1", "c2");
    await world.clock.advance(1_500);
    runs.a = 3;
    await start(shop, "a4");
    await world.clock.advance(3_000);
    assert.deepEqual(
      began.sort(),
      ["a1 0", "a2 1000", "a3 1500", "a4 1500", "b1 0", "b2 0", "b3 1000", "c1 0", "c2 1000"],
    );
  });

  test("stores no run if a function returns a wrong number", async () => {
    for (
      const [limit, message] of [
        [{ runs: () => undefined }, /limit.runs must return a number: it returned undefined/],
        [{ runs: () => Promise.resolve(1) }, /limit.runs must return a number/],
        [{ runs: () => 0 }, /runs must be .*0/],
        [{ rate: () => "fast" }, /rate must be .*"fast"/],
        [{ rate: 1, burst: () => NaN }, /burst must be .*NaN/],
      ] as const
    ) {
      await using world = new WorkflowWorld();
      await assert.rejects((await timed(world).node(limit)).run().start(), message);
      assert.deepEqual(world.keys("run"), []);
    }
  });

  test("reads its queue from the front, and not from the first place that it ever had", async () => {
    await using world = new WorkflowWorld();
    const { began, node, start } = timed(world);
    const shop = await node({ runs: 1 });
    const kv = await shop.service.use(stores).of("").open();
    const [list, skipped] = [kv.list.bind(kv), []];
    kv.list = (prefix, options) => {
      if (prefix.includes("/queue/")) skipped.push(Number(options.after?.slice(prefix.length) ?? 0));
      return list(prefix, options);
    };
    await start(shop, "a1", "a2", "a3", "a4", "a5");
    await shop.run("a3").cancel();
    await world.clock.advance(5_000);
    assert.deepEqual(began, ["a1 0", "a2 1000", "a4 2000", "a5 3000"]);
    assert.deepEqual([...new Set(skipped)], [0, 1, 3]);
  });

  test("begins the next run of a key without waiting for a poll", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const { run } = await world.node((_, flow) => flow.step("a", () => world.sleep(100)), {
      limit: { runs: 1 },
    });
    for (const id of "abc") await run(id).start();
    assert.deepEqual([await world.state(run("c"), 299), await world.state(run("c"), 1)], ["running", "done"]);
  });

  test("holds for starts that arrive at once on several nodes", async () => {
    await using world = new WorkflowWorld();
    const { began, node } = timed(world);
    const nodes = [await node({ runs: 3 }), await node({ runs: 3 }), await node({ runs: 3 })];
    await Promise.all(Array.from({ length: 30 }, (_, n) => nodes[n % 3].run(`${n}`).start()));
    await world.clock.advance(10_000);
    assert.deepEqual(
      began.map((line) => line.split(" ")[1] / 1_000),
      Array.from({ length: 30 }, (_, n) => Math.floor(n / 3)),
    );
  });

  test("spaces the runs of a key after a burst, and forgets a key that has rested", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const { began, node, start } = timed(world);
    const limit = { by, rate: 3 };
    await start(await node(limit), "a1", "a2", "a3", "a4");
    const other = await node(limit);
    await start(other, "a5", "b1");
    await other.run("a5").send("go");
    assert.equal(await world.state(other.run("a5")), "waiting");
    await world.clock.advance(1_700);
    assert.deepEqual([began, world.keys("gate")], [["a1 0", "a2 0", "a3 0", "b1 0", "a4 333", "a5 667"], []]);
  });

  test("keeps its rate for the runs that leave the queue", async () => {
    await using world = new WorkflowWorld();
    const { began, node, start } = timed(world);
    await start(await node({ runs: 1, rate: 0.2 }), "a1", "a2", "a3");
    await world.clock.advance(MINUTE);
    assert.deepEqual(began, ["a1 0", "a2 5000", "a3 10000"]);
  });

  test("hands on the place of a canceled run, and keeps that of a blocked run until it is deleted", async () => {
    await using world = new WorkflowWorld();
    const { began, node, start } = timed(world);
    const only = await node({ runs: 1 });
    await start(only, "a1", "a2", "a3bug", "a4");
    for (const id of ["a2", "a1"]) await only.run(id).cancel();
    await world.clock.advance(5_000);
    await only.remove("a3bug");
    await world.clock.advance(1_000);
    assert.deepEqual(began, ["a1 0", "a3bug 0", "a4 5000"]);
    assert.deepEqual(["gate", "queue", "blocked"].flatMap((area) => world.keys(area)), []);
  });

  for (const [what, limit] of [["raised", { runs: 100 }], ["removed", undefined]]) {
    test(`begins the queued runs of all keys if it is ${what}`, async () => {
      await using world = new WorkflowWorld();
      const { began, node, start } = timed(world);
      const old = await node({ by, runs: 1 });
      await start(old, ...Array.from({ length: 40 }, (_, n) => `${"ab"[n % 2]}${n}`));
      await node({ by, runs: 2 });
      assert.equal(began.length, 4);
      await node(limit);
      assert.equal(began.length, 40);
    });

    test(`strands no run that old code has queued after it was ${what}`, async () => {
      await using world = new WorkflowWorld();
      const { began, node, start } = timed(world);
      const old = await node({ runs: 1 });
      const next = await node(limit);
      await start(old, ...Array.from({ length: 40 }, (_, n) => `a${n}`));
      await old.stop();
      await start(next, "a-late");
      assert.equal(began.some((line) => line.startsWith("a-late")), limit === undefined);
      await world.clock.advance(3_100);
      assert.deepEqual([began.length, world.keys("gate")], [41, []]);
    });
  }

  test("leaves a run its whole time: flow.now() begins when the run does, also in a replay", async () => {
    await using world = new WorkflowWorld();
    const zero = world.clock.wall();
    const { run } = await world.node(async (_, flow) => {
      const began = flow.now();
      await flow.sleep("work", new Date(began + MINUTE));
      return [began - zero, flow.now() - zero];
    }, { output: z.array(z.number()), limit: { runs: 1 } });
    for (const id of "ab") await run(id).start();
    await world.clock.advance(2 * MINUTE);
    assert.deepEqual(await run("b").result(), [MINUTE, 2 * MINUTE]);
  });

  test("refuses a start whose key is no text, and stores nothing", async () => {
    await using world = new WorkflowWorld();
    const { run } = await timed(world).node({ by, runs: 1 });
    await assert.rejects(run().start(5), /limit.by must return a text: it returned 5/);
    assert.deepEqual(world.keys(), []);
  });
});

describe("runs that wait for a rate", () => {
  const ids = (count) => Array.from({ length: count }, (_, n) => `a${n}`);
  const timesOf = (began) => began.map((line) => Number(line.split(" ")[1]));

  for (const rate of [0.1, 4, 100]) {
    test(`begin in order and on time at ${rate} a second, with a few commits each`, async () => {
      await using world = new WorkflowWorld({ polls: true });
      const { began, node, start } = timed(world);
      const nodes = [await node({ rate, burst: 1 }), await node({ rate, burst: 1 })];
      const count = rate < 1 ? 10 : 120;
      await start(nodes[0], ...ids(count));
      assert.equal(
        (await world.status(nodes[0].run(`a${count - 1}`))).reason,
        "Its key begins runs as fast as the limit allows",
      );
      await world.clock.advance(count * 1_000 / rate + 1_000);
      assert.deepEqual(began, ids(count).map((id, n) => `${id} ${n * 1_000 / rate}`));
      assert.deepEqual([world.keys("gate"), world.keys("queue")], [[], []]);
      const commits = nodes.flatMap(({ operations }) => operations).filter(({ name }) => name === "commit");
      assert.ok(commits.length < 12 * count, `${commits.length} commits`);
    });
  }

  test("keep no turn if they are canceled, at the front or in the queue", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const { began, node, start } = timed(world);
    const only = await node({ rate: 1 / 60 });
    await start(only, ...ids(6));
    for (const id of ["a3", "a1", "a2"]) await only.run(id).cancel();
    await world.clock.advance(90_000);
    await only.run("a5").cancel();
    await start(only, "a6");
    await world.clock.advance(90_000);
    assert.deepEqual(began, ["a0 0", "a4 60000", "a6 120000"]);
    assert.deepEqual([world.keys("gate"), world.keys("queue")], [[], []]);
  });

  for (const count of [2, 40]) {
    for (
      const [what, limit, spacing] of [["raised", { rate: 10, burst: 1 }, 100], ["removed", undefined, 0]]
    ) {
      test(`follow a rate that is ${what}, if ${count - 1} wait`, async () => {
        await using world = new WorkflowWorld();
        const { began, node, start } = timed(world);
        const slow = await node({ rate: 1 / 3_600 });
        await start(slow, ...ids(count));
        await world.clock.advance(10_000);
        await slow.stop();
        await node(limit);
        await world.clock.advance(4_000);
        const times = timesOf(began.slice(1));
        assert.equal(times.length, count - 1);
        assert.ok(times.slice(1).every((time, n) => time - times[n] >= spacing), `${times}`);
      });
    }
  }

  test("follow a rate that is lowered", async () => {
    await using world = new WorkflowWorld();
    const { began, node, start } = timed(world);
    const fast = await node({ rate: 1 });
    await start(fast, ...ids(5));
    await fast.stop();
    await node({ rate: 0.1 });
    await world.clock.advance(MINUTE);
    assert.deepEqual(timesOf(began), [0, 1_000, 2_000, 12_000, 22_000]);
  });

  test("follow a higher rate also if a node with the lower rate has given out the last turn", async () => {
    await using world = new WorkflowWorld();
    const { began, node, start } = timed(world);
    const slow = await node({ rate: 1 / 3_600 });
    await node({ rate: 10, burst: 1 });
    await start(slow, ...ids(3));
    await slow.stop();
    await world.clock.advance(6_000);
    assert.deepEqual(timesOf(began), [0, 5_100, 5_200]);
  });

  test("do not keep a node busy if a restore has lost their queue", async () => {
    await using world = new WorkflowWorld();
    const { node, start } = timed(world);
    await start(await node({ rate: 1 / 3_600 }), ...ids(3));
    world.memory.commit(world.memory.list("muon.flow/queue/").map(({ key }) => ({ key, value: null })));
    const { operations } = await node({ rate: 10 });
    await world.clock.advance(1_000);
    assert.ok(operations.length < 50, `${operations.length} operations`);
  });

  test("do not revive a run with a turn that eefecb9 has canceled", async () => {
    await using world = new WorkflowWorld();
    const { began, node, start } = timed(world);
    const slow = await node({ rate: 1 / 3_600 });
    await start(slow, ...ids(3));
    await slow.stop();
    world.changeRunRecord({ state: "canceled", ended: world.clock.wall(), gate: undefined }, "a1");
    await node({ rate: 10, burst: 1 });
    await world.clock.advance(1_000);
    assert.deepEqual([began, world.runRecord("a1").state], [["a0 0", "a2 100"], "canceled"]);
  });
});
