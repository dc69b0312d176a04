/** A write to a store deletes the broker's timer itself, however far the relay is behind. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { inKv, inSqlite } from "../../../tests/support/outbox/storages.ts";
import { startTwo } from "../../../tests/support/outbox/timer_suite.ts";
import { DAY, numbers } from "../../../tests/support/outbox/world.ts";
import { event, kv, transaction } from "../../mod.ts";

const visits = kv("visits", z.number());
const publish = event("a", "new", { id: "visit", delay: DAY });
const writes = {
  set: (mesh) => mesh.use(visits).set("ann", 1, { publish }),
  update: (mesh) => mesh.use(visits).update("ann", () => 1, { publish }),
  transaction: (mesh) => transaction(mesh, (tx) => tx.use(visits).set("ann", 1, { publish })),
};

for (const [name, write] of Object.entries(writes)) {
  test(`${name} resolves when the broker's timer is gone, or after a second`, async () => {
    await using world = await startTwo(inKv);
    // Another process has the lease, and does nothing.
    await world.put(`muon.outbox.relays/${encodeURIComponent("redis://a:6379")}`, "");
    const results = [];
    for (const ms of [300, 8_000]) {
      await world.shop.cancelEvent();
      await world.shop.publish("old");
      world.hooks.beforeCancel = () => sleep(world.clock, ms);
      const startedAt = world.clock.now();
      await world.finish(write(world.processes[0].mesh));
      const left = await world.broker.findScheduled({ topic: "a", id: "visit" });
      results.push([left.length, Math.round((world.clock.now() - startedAt) / 100)]);
    }
    assert.deepEqual(results, [[0, 3], [1, 10]]);
  });
}

/** Sets 100 timers within a second. */
async function setSteadily({ processes: [shop], clock }) {
  for (const id of numbers(100)) {
    await shop.write("a", "timer", { id, delay: DAY });
    await clock.advance(10);
  }
}

test("a store's relay indexes a steady flow of distant timers in a few rounds", async () => {
  await using world = await startTwo(inKv);
  const roundTimes = new Set();
  const { hooks } = world.storage;
  hooks.commit = (steps) =>
    steps.some(({ key }) => key.startsWith("muon.outbox.due/")) && roundTimes.add(world.clock.now());
  await setSteadily(world);
  await world.clock.advance(250);
  assert.equal(world.keys("muon.outbox.due/").length, 100);
  assert.ok(roundTimes.size <= 10, `${roundTimes.size} rounds`);
});

test("a steady flow of SQL transactions withdraws in a few rounds, and the last when its outbox closes", async () => {
  await using world = await startTwo(inSqlite);
  await world.processes[1].stop();
  const lookupTimes = [];
  world.hooks.beforeFind = () => lookupTimes.push(world.clock.now());
  await setSteadily(world);
  await world.processes[0].write("a", "timer", { id: "last", delay: DAY });
  await world.finish(world.processes[0].stop());
  assert.equal(lookupTimes.length, 101);
  assert.ok(new Set(lookupTimes).size <= 10, `${new Set(lookupTimes).size} rounds`);
});
