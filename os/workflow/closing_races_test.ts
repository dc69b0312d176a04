import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../mod.ts";
import { replay } from "../../testing.ts";
import { debugAsOwner } from "../../tests/support/owner_debug.ts";
import { MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { race } from "../mod.ts";
import { joinResponseMessages } from "./inspect/messages.ts";

const signals = { stop: z.number(), go: z.number() };

/** Each round waits a minute for `stop`, and then works for ten seconds. */
const subscription = (world, first) => async (round, flow) => {
  if (await first(flow, [flow.wait("stop", "stop"), flow.sleep("month", MINUTE)])) return round;
  await flow.step("charge", () => world.sleep(10_000));
  return flow.restart(round + 1);
};

describe("race", () => {
  test("leaves a signal to the next round, whenever it comes after the winner", async () => {
    const cases = [[MINUTE - 1, 1], [MINUTE, 2], [MINUTE + 5_000, 2], [MINUTE + 10_000, 2]];
    for (const [at, round] of cases) {
      await using world = new WorkflowWorld();
      const { run } = await world.node(subscription(world, race), { signals });
      await run().start(1);
      await world.clock.advance(at);
      await run().send("stop", 0);
      assert.equal(await world.until(run().result()), round);
    }
  });

  test("loses no signal that meets the commit of the winner", async () => {
    await using world = new WorkflowWorld();
    const node = await world.node(subscription(world, race), { signals });
    await node.run().start(1);
    await world.clock.advance(MINUTE - 1);
    node.around = async (perform, { steps }) => {
      if (steps?.some(({ key, value }) => key.includes("/log/") && value)) {
        node.around = (next) => next();
        await node.run().send("stop", 0);
      }
      return await perform();
    };
    assert.equal(await world.state(node.run(), 2 * MINUTE), "done");
  });

  test("takes only the older of two signals, and closes the same losers in a replay", async () => {
    await using world = new WorkflowWorld();
    const { run, Shop } = await world.node(async (_, flow) => {
      await flow.sleep("first", 1_000);
      const winner = await race(flow, [
        flow.wait("a", "stop"),
        flow.wait("b", "go"),
        flow.sleep("c", MINUTE),
      ]);
      await flow.sleep("last", 2 * MINUTE);
      return winner;
    }, { signals });
    await run().start();
    await run().send("go", 1);
    await run().send("stop", 2);
    const { open, unread } = await world.status(run(), MINUTE + 5_000);
    assert.deepEqual([open.map(({ name }) => name), unread], [["last"], ["stop"]]);
    const ask = async (action) =>
      await joinResponseMessages(
        await debugAsOwner(world, "Debug.Workflows", { workflow: "order", action, id: "1" }),
      );
    assert.deepEqual(await replay(Shop, await ask("export")), ["last"]);
    assert.deepEqual(
      Object.fromEntries((await ask("show")).tasks.map(({ name, outcome }) => [name, outcome])),
      { first: "ok", a: "dropped", b: "ok", c: "dropped", last: "open" },
    );
    assert.deepEqual(await world.until(run().result()), { signal: "go", data: 1 });
  });

  test("closes its waits if a step fails", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (_, flow) => {
      const failing = flow.step("charge", () => Promise.reject(new MuonError("not_found", "no card")));
      const status = await race(flow, [flow.wait("a", "stop"), failing]).catch((error) => error.status);
      return [status, (await flow.wait("b", "stop")).data];
    }, { signals });
    await run().start();
    await world.clock.advance(1_000);
    await run().send("stop", 7);
    assert.deepEqual(await world.until(run().result()), ["not_found", 7]);
  });

  test("lets a losing child go on, which wins a later race at once if it has ended", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (_, flow) => {
      const child = flow.call("child", "pack");
      const first = await race(flow, [child, flow.wait("a", "go")]);
      await flow.sleep("pause", 2 * MINUTE);
      const second = await race(flow, [flow.wait("b", "go"), child]);
      return [first.data, second, (await flow.wait("c", "go")).data];
    }, { signals, pack: { method: (_, flow) => flow.sleep("packing", MINUTE).then(() => "packed") } });
    await run().start();
    await run().send("go", 1);
    await run().send("go", 2);
    assert.deepEqual(await world.until(run().result()), [1, "packed", 2]);
  });

  test("blocks the run if it could not close a loser, even if the method catches errors", async () => {
    const mistakes = [
      [(flow) => race(flow, [flow.sleep("s", 1), flow.wait("w", "go").then(() => 1)]), /entry 2 of its list/],
      [(flow) => race(flow, []), /at least one task/],
      [(flow) => race(flow, flow.sleep("s", 1)), /needs a list/],
      [async (flow) => {
        const wait = flow.wait("w", "go");
        await flow.step("work", () => {});
        await race(flow, [wait, flow.sleep("s", 1)]);
      }, /the wait "w" has begun earlier/],
      [(flow) => {
        const wait = flow.wait("w", "go");
        return Promise.all([race(flow, [wait]), race(flow, [wait])]);
      }, /is in another race/],
      [(flow) => {
        const sleep = flow.sleep("s", 1);
        return flow.step("work", () => world.sleep(1).then(() => race(flow, [sleep])));
      }, /race: it is asked for after other work/],
    ];
    await using world = new WorkflowWorld();
    const { run } = await world.node((index, flow) => mistakes[index][0](flow).catch(() => {}), { signals });
    for (const [index, [, expected]] of mistakes.entries()) {
      await run(`${index}`).start(index);
      const { state, reason } = await world.status(run(`${index}`), 1_000);
      assert.equal(state, "blocked");
      assert.match(reason, expected);
    }
  });

  test("blocks a run that awaits a closed loser", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (_, flow) => {
      const wait = flow.wait("w", "go");
      await race(flow, [wait, flow.sleep("s", 1)]);
      await Promise.all([wait, flow.wait("other", "stop")]);
    }, { signals });
    await run().start();
    assert.match((await world.status(run(), 1_000)).reason, /A race has closed the wait "w"/);
  });

  test("is Promise.race for a fake flow", async () => {
    assert.equal(await race({ step() {} }, [new Promise(() => {}), Promise.resolve(1)]), 1);
  });
});

describe("a wait that Promise.race has left open", () => {
  const plainRace = (_, tasks) => Promise.race(tasks);
  const monthly = (charges, first) => async (_, flow) => {
    for (let month = 1; month <= 3; month++) {
      if (await first(flow, [flow.wait(`stop ${month}`, "stop"), flow.sleep(`month ${month}`, MINUTE)])) {
        return month;
      }
      await flow.step(`charge ${month}`, () => void charges.push(month));
    }
  };

  test("blocks the run before a further wait for its signal, and race continues that run", async () => {
    await using world = new WorkflowWorld();
    const charges = [];
    const node = await world.node(monthly(charges, plainRace), { signals });
    await node.run().start();
    const { state, reason } = await world.status(node.run(), 1.5 * MINUTE);
    assert.equal(state, "blocked");
    assert.match(reason, /^Cannot begin the wait "stop 2": the wait "stop 1" is still open.* race\(flow/);
    const journal = await joinResponseMessages(
      await debugAsOwner(world, "Debug.Workflows", { workflow: "order", action: "export", id: "1" }),
    );
    await assert.rejects(replay(node.Shop, journal), { detail: /is still open/ });
    await node.run().send("stop", 0);
    assert.equal(await world.state(node.run(), 10 * MINUTE), "blocked");
    await node.stop();
    const { run } = await world.node(monthly(charges, race), { signals });
    assert.deepEqual([await world.until(run().result()), charges], [2, [1]]);
  });

  test("blocks only a wait that shares one of its signals", async () => {
    for (const [wanted, expected] of [["stop", "waiting"], [["stop", "go"], "blocked"]]) {
      await using world = new WorkflowWorld();
      const { run } = await world.node(async (_, flow) => {
        await Promise.race([flow.wait("loser", wanted), flow.sleep("pause", 1_000)]);
        await flow.wait("next", "go");
      }, { signals });
      await run().start();
      assert.equal(await world.state(run(), 5_000), expected);
    }
  });

  test("blocks a restart, also in a later round, and the run can be canceled", async () => {
    for (const signalTime of [undefined, 2 * MINUTE + 15_000]) {
      await using world = new WorkflowWorld();
      const method = (round, flow) => subscription(world, round === 1 ? race : plainRace)(round, flow);
      const { run } = await world.node(method, { signals });
      await run().start(1);
      if (signalTime !== undefined) await world.clock.advance(signalTime).then(() => run().send("stop", 0));
      const { state, reason, restarts } = await world.status(run(), 10 * MINUTE);
      assert.deepEqual([state, restarts], ["blocked", 1]);
      assert.match(reason, /^Cannot restart: the wait "stop" was left open.* race\(flow/);
      await run().cancel();
      assert.equal(await world.state(run(), MINUTE), "canceled");
    }
  });

  test("does not block a run that 0.1.0 has begun, or a wait that 0.1.0 has recorded", async () => {
    await using world = new WorkflowWorld();
    const charges = [];
    const method = (round, flow) =>
      (round ? subscription(world, plainRace) : monthly(charges, plainRace))(round, flow);
    const { run } = await world.node(method, { signals });
    for (const [id, round] of [["loop", 0], ["restarts", 1]]) await run(id).start(round);
    await world.clock.advance(0);
    const { key, value } = world.memory.list("muon.flow/log/shop/order/loop/")[0];
    for (const id of ["loop", "restarts"]) world.markAsOld(id);
    await world.clock.advance(2.5 * MINUTE);
    world.memory.commit([{ key, value }]);
    assert.deepEqual([await world.state(run("loop"), 5 * MINUTE), charges], ["done", [1, 2, 3]]);
    assert.equal((await run("restarts").status()).restarts, 6);
  });

  test("does not include waits that the method has awaited, or that can take no signal before a restart", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(async (_, flow) => {
      await Promise.all([flow.wait("a", "go"), flow.wait("b", "go"), flow.step("work", () => {})]);
      await Promise.race([flow.wait("c", "stop"), flow.sleep("s", 1_000)]);
      return flow.restart();
    }, { signals });
    await run().start();
    for (const data of [1, 2]) await world.clock.advance(1_000).then(() => run().send("go", data));
    assert.equal((await world.status(run(), MINUTE)).restarts, 1);
  });
});
