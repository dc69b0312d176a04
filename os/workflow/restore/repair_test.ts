// test: very heavy
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { z } from "zod";
import { seeded } from "../../../runtime/base/system/random.ts";
import { checkConditions, MINUTE, WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { MemoryKv } from "../../store/drivers/memory.ts";
import { decode, encode } from "../replay/journal_entries.ts";
import { decodeRunRecord, encodeRunRecord } from "../store/run_record.ts";
import { WorkflowKeys } from "../store/keys.ts";
import { RunStore } from "../store/run_store.ts";
import { repairRuns } from "./repair.ts";

const SEEDS = Number(process.env.BACKUP_SEEDS ?? 15);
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

/** Returns the first moment at which the head of a run fits. */
function momentWhen(moments, id, fits) {
  const key = `muon.flow/run/shop/order/${id}`;
  return moments.findIndex((moment) => moment.has(key) && fits(decode(moment.get(key))));
}

/** Restores a backup that has each key from the moment that `momentOf` chooses. */
async function restore(world, moments, momentOf, beforeUse = () => {}) {
  for (const key of new Set(moments.flatMap((moment) => [...moment.keys()]))) {
    const value = moments.at(momentOf(key)).get(key);
    if (value !== undefined) world.memory.commit([{ key, value }]);
  }
  const kv = world.own(new MemoryKv(world, world.memory));
  const commit = kv.commit.bind(kv);
  kv.commit = (steps) => (checkConditions(steps), commit(steps));
  const runs = new RunStore(
    { use: (work) => (beforeUse(), work(kv, {})) },
    new WorkflowKeys("shop", "order"),
  );
  const losses = new Map();
  const { signal } = new AbortController();
  const repairs = await repairRuns(runs, {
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
      round < 3 * IDS.length && !IDS.every((id) => world.runRecord(encodeURIComponent(id)).ended);
      round++
    ) {
      await world.clock.advance(15_000);
      for (const id of IDS) {
        const { state, open } = await run(id).status();
        if (state === "blocked") {
          assert.match(losses.get(id), /blocked until you resume it/);
          await run(id).resume();
        } else if (open[0]?.type === "wait") {
          const taken = world.journalEntries(encodeURIComponent(id)).filter(({ signal }) => signal).map((
            { value },
          ) => value[0]);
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

for (
  const [state, fits] of [
    ["waits for a signal", ({ state }) => state === "waiting"],
    ["has the signal unread", ({ inbox }) => inbox.length > 0],
  ]
) {
  test(`a run whose head ${state} goes on by itself if its journal has taken that signal`, async () => {
    const moments = await record(async (run, pass) => {
      await run().start().then(() => pass());
      await send(run(), 1).then(() => pass());
    });
    const early = momentWhen(moments, "1", fits);
    await using world = new WorkflowWorld();
    await restore(world, moments, (key) => key.includes("/log/") ? -1 : key.includes("/in/") ? 0 : early);
    const { run } = await world.node(order, OPTIONS);
    const { open, unread } = await world.status(run(), MINUTE);
    assert.deepEqual([open[0].name, unread], ["two", []]);
  });
}

test("queued runs begin one at a time although no run holds the place, and two have the same number", async () => {
  const moments = await record(busyDay);
  await using world = new WorkflowWorld();
  const queued = ["b%2F1", "c", "e"];
  await restore(world, moments, (key) => {
    const id = key.split("/")[4];
    return queued.includes(id) ? momentWhen(moments, id, () => true) : 0;
  });
  // After the first run is let in, the others have the numbers 1 and 2. A copy takes the number 1 too.
  for (const { key, value } of world.memory.list("muon.flow/")) {
    if (key.split("/")[4] === "e") world.memory.commit([{ key: key.replace("order/e", "order/f"), value }]);
  }
  await restore(world, []);
  assert.deepEqual(["e", "f", "c"].map((id) => world.runRecord(id).queued), [1, 2, 3]);
  const { run } = await world.node(order, OPTIONS);
  for (const id of ["b/1", "e", "f", "c"]) {
    assert.equal((await world.status(run(id), MINUTE)).open[0]?.name, "one", id);
    await run(id).cancel();
  }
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
    restore(world, moments, (key) => key.includes("/log/") ? 0 : -1, () => world.changeRunRecord({})),
    /stop the services/,
  );
  assert.equal(world.runRecord().state, "waiting");
});

/** Yields worlds with backups of a scenario whose keys are from different moments. */
async function* mixedBackups(moments) {
  for (let seed = 1; seed <= 2 * SEEDS; seed++) {
    const random = seeded(seed);
    const below = (bound) => Math.floor(random.next() * bound);
    const length = [3, 10, moments.length][seed % 3];
    const from = below(moments.length - length + 1);
    // A store that is read in the order of its keys has the signals, the journal and the head from ever later moments.
    const [signals, journal, rest] = [0, 0, 0].map(() => from + below(length)).sort((a, b) =>
      seed % 2 ? a - b : b - a
    );
    await using world = new WorkflowWorld();
    const { losses } = await restore(
      world,
      moments,
      (key) => /\/in\//.test(key) ? signals : /\/log\//.test(key) ? journal : rest,
    );
    yield { world, losses, about: `seed ${seed}` };
  }
}

async function collects(taken, flow) {
  const { data } = await flow.wait("next", "go");
  await flow.step("book", () => {});
  return data === 0 ? taken : flow.restart([...taken, data]);
}

async function sendsSix(run, pass) {
  await run().start([]);
  for (const pair of [[1, 2], [3, 4], [5, 6]]) {
    await Promise.all(pair.map((data) => send(run(), data))).then(() => pass());
  }
}

test("a snapshot of a run that restarts needs no repair", async () => {
  const moments = await record(sendsSix, collects);
  for (const at of moments.keys()) {
    await using world = new WorkflowWorld();
    assert.deepEqual(
      await restore(world, moments, () => at),
      { repairs: 0, losses: new Map() },
      `moment ${at}`,
    );
  }
});

test("a run that restarts takes each signal once after a mixed backup, if all are sent again", async () => {
  const moments = (await record(sendsSix, collects)).slice(1);
  for await (const { world, losses, about } of mixedBackups(moments)) {
    const { run } = await world.node(collects, OPTIONS);
    if (await world.state(run(), 15_000) === "blocked") {
      assert.match(losses.get("1"), /until you resume it/, about);
    }
    await run().resume();
    await world.clock.advance(15_000);
    // A sender repeats only what the run lacks: a backup may also lack the note that a signal was sent.
    const taken = decode(world.journalEntries().findLast(({ kind }) => kind === "start").value);
    for (const data of [1, 2, 3, 4, 5, 6, 0]) if (!taken.includes(data)) await send(run(), data);
    assert.equal(await world.state(run(), 15_000), "done", about);
    assert.deepEqual((await run().result()).toSorted(), [1, 2, 3, 4, 5, 6], about);
  }
});

test("a run that has restarted keeps the unread signals that a node of eefecb9 has stored", async () => {
  const moments = await record(sendsSix, collects);
  const at = momentWhen(moments, "1", ({ restarts, inbox }) => restarts === 2 && inbox.length > 0);
  for (const [key, value] of moments[at]) {
    if (key.includes("/in/")) moments[at].set(key, encode({ ...decode(value), restarts: undefined }));
  }
  await using world = new WorkflowWorld();
  assert.deepEqual(await restore(world, moments, () => at), { repairs: 0, losses: new Map() });
});

test("a head from before a restart does not offer a signal of eefecb9 a second time", async () => {
  const moments = await record(sendsSix, collects);
  const early = momentWhen(moments, "1", ({ inbox }) => inbox.length > 0);
  const restarted = momentWhen(moments, "1", ({ restarts }) => restarts === 1);
  for (const [key, value] of moments[early]) {
    if (key.includes("/in/")) moments[early].set(key, encode({ ...decode(value), restarts: undefined }));
  }
  const [taken] = decode(moments[early].get("muon.flow/run/shop/order/1")).inbox;
  await using world = new WorkflowWorld();
  await restore(world, moments, (key) => key.includes("/log/") ? restarted : early);
  const { restarts, inbox } = world.runRecord();
  assert.deepEqual([restarts, inbox.some(({ digest }) => digest === taken.digest)], [1, false]);
});

test("a run goes back to its first version if its journal lacks the restart, and ignores the restart of another run", async () => {
  const moments = await record(sendsSix, collects);
  const restarted = momentWhen(moments, "1", ({ restarts }) => restarts === 1);
  await using world = new WorkflowWorld();
  const foreign = { kind: "start", time: 5, restart: { restarts: 9, started: 1, version: 1 } };
  world.memory.commit([{ key: "muon.flow/log/shop/order/1/000099", value: encode([foreign]) }]);
  const key = "muon.flow/run/shop/order/1";
  moments[restarted].set(
    key,
    encodeRunRecord({ ...decodeRunRecord(moments[restarted].get(key)), version: 2 }),
  );
  await restore(world, moments, (key) => key.includes("/log/") ? restarted - 1 : restarted);
  const { version, restarts, firstEntry } = world.runRecord();
  assert.deepEqual({ version, restarts, firstEntry }, { version: 1, restarts: undefined, firstEntry: 0 });
});

test("a run that has ended after restarts stays so, although its journal is older", async () => {
  const moments = await record(
    (run, pass) => sendsSix(run, pass).then(() => send(run(), 0)).then(() => pass()),
    collects,
  );
  await using world = new WorkflowWorld();
  const { losses } = await restore(world, moments, (key) => key.includes("/log/") ? 1 : -1);
  assert.deepEqual([world.runRecord().state, losses.get("1")], [
    "done",
    "It has ended, but the backup lacks its result",
  ]);
});

test("parents and children end after a mixed backup, and each step keeps its key", async () => {
  const keys = new Set();
  const tree = async (depth, flow) => {
    if (depth === 0) return await flow.step("leaf", (_, { key }) => keys.add(key) && flow.id.length);
    await flow.sleep("pause", 10);
    return (await Promise.all([0, 1].map((n) => flow.call(`${n}`, "order", depth - 1)))).flat();
  };
  const moments = (await record((run, pass) => run().start(2).then(() => pass(100)), tree)).slice(1);
  for await (const { world, about } of mixedBackups(moments)) {
    const { run } = await world.node(tree, OPTIONS);
    for (let round = 0; round < 6; round++) {
      await world.clock.advance(2 * MINUTE);
      for (const key of world.keys("blocked")) {
        await run(decodeURIComponent(key.slice("blocked/".length))).resume();
      }
    }
    assert.deepEqual([await world.state(run()), keys.size], ["done", 4], about);
  }
});
