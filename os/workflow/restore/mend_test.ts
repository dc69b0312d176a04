import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { z } from "zod";
import { seeded } from "../../../runtime/system/random.ts";
import { MINUTE, WorkflowWorld } from "../../../tests/support/workflow_world.ts";
import { MemoryKv } from "../../store/drivers/memory.ts";
import { encode } from "../replay/facts.ts";
import { Keys } from "../store/keys.ts";
import { RunStore } from "../store/run_store.ts";
import { mendRuns } from "./mend.ts";

const SEEDS = Number(process.env.BACKUP_SEEDS ?? 24);
const IDS = ["a", "b/1", "c", "d", "e"];
const OPTIONS = { signals: { go: z.number() }, limit: { by: () => "all", runs: 1 }, retention: 60 * MINUTE };

async function order(_, flow) {
  await flow.step("first", () => {}, { undo() {} });
  const one = await flow.wait("one", "go");
  await flow.sleep("pause", 1_000);
  const two = await flow.wait("two", "go");
  return await flow.step("last", () => [one.data, two.data]);
}

const send = (run, data) => run.send("go", data, { idempotencyKey: `signal-${data}` });

/** Returns the entries of the store after each commit of a scenario. */
async function record(scenario, method = order) {
  await using world = new WorkflowWorld();
  const node = await world.node(method, OPTIONS);
  const moments = [new Map()];
  node.around = async (perform, { name }) => {
    const result = await perform();
    if (name === "commit") {
      moments.push(new Map(world.memory.list("muon.flow/").map(({ key, value }) => [key, value])));
    }
    return result;
  };
  await scenario(node.run, (ms = 0) => world.clock.advance(ms));
  return moments;
}

/** Two groups of runs, between which the gate is empty. */
async function busyDay(run, pass) {
  for (const group of [IDS.slice(0, 3), IDS.slice(3)]) {
    for (const id of group) await run(id).start();
    for (const data of [1, 2]) {
      for (const id of group) await pass().then(() => send(run(id), data));
    }
    await pass(5_000);
  }
}

/** Restores a backup that has each key from the moment that `momentOf` chooses. */
async function restore(world, moments, momentOf, beforeUse = () => {}) {
  for (const key of new Set(moments.flatMap((moment) => [...moment.keys()]))) {
    const value = moments.at(momentOf(key)).get(key);
    if (value !== undefined) world.memory.commit([{ key, value }]);
  }
  const kv = world.own(new MemoryKv(world, world.memory));
  const runs = new RunStore({ use: (work) => (beforeUse(), work(kv, {})) }, new Keys("shop", "order"));
  const losses = new Map();
  const { signal } = new AbortController();
  const repairs = await mendRuns(runs, {
    now: Math.floor(world.clock.wall()),
    signal,
    onLoss: (id, what) => losses.set(id, what),
  });
  return { repairs, losses };
}

test("a snapshot of any moment needs no repair", async () => {
  const moments = await record(busyDay);
  for (const at of moments.keys()) {
    await using world = new WorkflowWorld();
    assert.deepEqual(
      await restore(world, moments, () => at),
      { repairs: 0, losses: new Map() },
      `moment ${at}`,
    );
  }
});

test("all runs end after a backup whose keys are from different moments, and leave nothing behind", async () => {
  const moments = await record(busyDay);
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = seeded(seed);
    const below = (bound) => Math.floor(random.next() * bound);
    const length = [3, 10, moments.length][seed % 3];
    const from = below(moments.length - length + 1);
    await using world = new WorkflowWorld();
    const { losses } = await restore(world, moments, () => from + below(length));
    const { run } = await world.node(order, OPTIONS);
    for (const id of IDS) await world.until(run(id).start());
    // Only a run that shows what it needs gets help.
    for (
      let round = 0;
      round < 3 * IDS.length && !IDS.every((id) => world.head(encodeURIComponent(id)).ended);
      round++
    ) {
      await world.clock.advance(15_000);
      for (const id of IDS) {
        const { state, open } = await run(id).status();
        if (state === "blocked") {
          assert.match(losses.get(id), /blocked until you resume it/);
          await run(id).resume();
        } else if (open[0]?.type === "wait") {
          const taken = world.facts(encodeURIComponent(id)).filter(({ signal }) => signal).map(({ value }) =>
            value[0]
          );
          await send(run(id), taken.includes(1) ? 2 : 1);
        }
      }
    }
    for (const id of IDS) {
      assert.equal(await world.state(run(id)), "done", `seed ${seed}, run ${id}`);
      if (/lacks its result/.test(losses.get(id))) continue;
      assert.deepEqual((await run(id).result()).toSorted(), [1, 2], `seed ${seed}, run ${id}`);
    }
    await world.clock.advance(120 * MINUTE);
    assert.deepEqual(world.keys(), [], `seed ${seed}`);
  }
});

test("a cancel that only the journal has still holds, for a waiting and for a queued run", async () => {
  const moments = await record(async (run, pass) => {
    for (const id of ["a", "b"]) await run(id).start().then(() => pass());
    for (const id of ["b", "a"]) await run(id).cancel().then(() => pass());
  });
  const started = moments.findIndex((moment) => moment.has("muon.flow/run/shop/order/b"));
  await using world = new WorkflowWorld();
  await restore(world, moments, (key) => key.includes("/log/") ? -1 : started);
  const { run } = await world.node(order, OPTIONS);
  assert.deepEqual([await world.state(run("a"), MINUTE), await world.state(run("b"))], [
    "canceled",
    "canceled",
  ]);
});

test("a run whose signal is missing is blocked with its name, and takes it when it is sent again", async () => {
  const moments = await record(async (run, pass) => {
    await run().start();
    for (const data of [1, 2]) await send(run(), data).then(() => pass());
  });
  const first = moments.findIndex((moment) => [...moment.keys()].some((key) => key.includes("/in/")));
  await using world = new WorkflowWorld();
  await restore(world, moments, (key) => key.includes("/in/") ? first : -1);
  const { run } = await world.node(order, OPTIONS);
  assert.match((await world.status(run(), 120 * MINUTE)).reason, /lacks the signal "go"/);
  await send(run(), 2);
  await run().resume();
  assert.deepEqual(await world.until(run().result()), [1, 2]);
});

test("the list of blocked runs is made true, and a journal that cannot be read is kept", async () => {
  const moments = await record((run, pass) => run().start().then(() => pass()), () => assert.fail("a bug"));
  moments[0].set("muon.flow/blocked/shop/order/gone", encode(1));
  moments.at(-1).set("muon.flow/log/shop/order/1/000000", encode("damaged"));
  await using world = new WorkflowWorld();
  await restore(world, moments, (key) => key.includes("/blocked/") ? 0 : -1);
  assert.deepEqual([world.keys("blocked"), world.keys("log")], [["blocked/1"], ["log/1/000000"]]);
});

test("no repair overwrites what a node has written meanwhile", async () => {
  const moments = await record((run, pass) => run().start().then(() => pass()));
  await using world = new WorkflowWorld();
  await assert.rejects(
    restore(world, moments, (key) => key.includes("/log/") ? 0 : -1, () => world.changeHead({})),
    /stop the services/,
  );
  assert.equal(world.head().state, "waiting");
});
