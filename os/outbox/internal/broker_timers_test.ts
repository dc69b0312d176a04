/** A write to a store deletes the broker's timer itself, however far the relay is behind. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { inKv } from "../../../tests/support/outbox/storages.ts";
import { startTwo } from "../../../tests/support/outbox/timer_suite.ts";
import { DAY } from "../../../tests/support/outbox/world.ts";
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
