import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MINUTE, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { encode } from "./replay/journal_entries.ts";
import { ParkedRunCache } from "./run/parked_runs.ts";

const signals = { next: z.void() };

/** Returns a method that reads pages with a pause after each, and counts the rounds of its loop. */
function importer(pages, pause = (flow, name) => flow.sleep(name, MINUTE)) {
  const counts = { rounds: 0, steps: 0 };
  const method = async (_, flow) => {
    let sum = 0;
    for (let page = 0; page < pages; page++) {
      counts.rounds++;
      sum += await flow.step(`page ${page}`, () => (counts.steps++, 1));
      await pause(flow, `pause ${page}`);
    }
    return sum;
  };
  return { counts, method };
}

describe("a run with many pauses", () => {
  test("is not replayed after each sleep, and its journal is not read again", async () => {
    await using world = new WorkflowWorld();
    const { counts, method } = importer(200);
    const node = await world.node(method);
    let entriesRead = 0;
    node.around = async (perform, { name, key }) => {
      const result = await perform();
      if (name === "list" && key.includes("/log/")) entriesRead += result.length;
      return result;
    };
    await node.run().start();
    assert.equal(await world.state(node.run(), 200 * MINUTE), "done");
    assert.deepEqual([await node.run().result(), counts.steps], [200, 200]);
    assert.ok(counts.rounds < 500 && entriesRead < 1_000, `${counts.rounds} rounds, ${entriesRead} entries`);
  });

  test("gets only the new facts when two nodes take turns with its signals", async () => {
    await using world = new WorkflowWorld({ polls: true });
    const { counts, method } = importer(100, (flow, name) => flow.wait(name, "next"));
    const nodes = [await world.node(method, { signals }), await world.node(method, { signals })];
    await nodes[0].run().start();
    for (let page = 0; page < 100; page++) {
      await world.clock.advance(0);
      await nodes[page % 2].run().send("next");
    }
    assert.deepEqual([await world.until(nodes[0].run().result()), counts.steps], [100, 100]);
    assert.ok(counts.rounds < 500, `${counts.rounds} rounds`);
  });

  test("is replayed if its journal has been replaced meanwhile", async () => {
    await using world = new WorkflowWorld();
    const { run } = await world.node(importer(40).method);
    await run().start();
    await world.clock.advance(30 * MINUTE);
    const [step, sleep] = world.journalEntries().slice(-2);
    const [stepKey, sleepKey] = world.memory.list("muon.flow/log/").slice(-2).map(({ key }) => key);
    world.memory.commit([
      { key: stepKey, value: encode([{ ...step, value: encode(1_001) }]) },
      { key: sleepKey, value: encode([{ ...sleep, time: sleep.time + 1 }]) },
    ]);
    await world.clock.advance(10 * MINUTE);
    assert.equal(await run().result(), 1_040);
  });

  test("is blocked if its method continues by itself while it is parked, and is then replayed", async () => {
    await using world = new WorkflowWorld();
    let hasBug = true;
    const { method } = importer(40, (flow, name) => {
      const sleep = flow.sleep(name, MINUTE);
      return hasBug && name === "pause 30" ? Promise.race([sleep, world.sleep(1_000)]) : sleep;
    });
    const { run } = await world.node(method);
    await run().start();
    assert.equal(await world.state(run(), 30 * MINUTE + 1_000), "blocked");
    hasBug = false;
    assert.equal(await world.state(run(), 11 * MINUTE), "done");
  });

  test("still reaches the limit of its journal, and undoes all its steps", async () => {
    await using world = new WorkflowWorld();
    const undone = [];
    const { run } = await world.node(async (_, flow) => {
      for (let n = 0;; n++) {
        await flow.step(`${n}`, () => "x".repeat(200_000), { undo: () => void undone.push(n) });
        await flow.sleep(`pause ${n}`, MINUTE);
      }
    }, { onFault: "fail" });
    await run().start();
    assert.equal(await world.state(run(), 100 * MINUTE), "failed");
    // 84 outputs fill the 16 MiB of a journal.
    assert.deepEqual(undone, [...Array(84).keys()].reverse());
  });
});

test("a node keeps only long parked runs, and forgets the oldest beyond 16 MiB", () => {
  const parked = new ParkedRunCache();
  const runOf = (entryCount) => ({
    replay: {},
    unapplied: [],
    firstEntry: 0,
    end: { entryCount, batchCount: 1, bytes: 6 * 2 ** 20 },
  });
  for (const id of ["a", "b", "b", "c"]) parked.keep(id, runOf(64));
  parked.keep("short", runOf(63));
  assert.deepEqual(["a", "b", "c", "short", "b"].filter((id) => parked.take(id)), ["b", "c"]);
});
