/** How a relay reads and publishes large events. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { inSqlite } from "../../../tests/support/outbox/storages.ts";
import { start } from "../../../tests/support/outbox/world.ts";

test("large events leave the outbox a few at a time, and no event of another lane overtakes them", async () => {
  await using world = await start(inSqlite);
  await world.leave("a", ["1".repeat(2 ** 21), "2".repeat(2 ** 21), "3"]);
  await world.putOld("old", "{}", '"4"');
  const waiting = [];
  const shop = await world.process("a", async () => {
    await sleep(world.clock, 1);
    waiting.push((await shop.state()).lanes.reduce((sum, lane) => sum + lane.waiting, 0));
  });
  await world.until(() => shop.heard.length === 4);
  assert.deepEqual(shop.heard.map((word) => word[0]), ["1", "2", "3", "4"]);
  assert.deepEqual(waiting, [4, 4, 2, 2]);
});

test("a large event gets time to reach the broker", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a", () => sleep(world.clock, 7_000));
  await shop.write("a", "x".repeat(300_000));
  await world.until(() => shop.heard.length > 0, 1_000);
  assert.equal(shop.tried.length, 1);
});
