/** What every outbox in SQL does after somebody has dropped or emptied its tables. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Dialect, tableNames } from "../../../os/outbox/sql/tables.ts";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import type { SqlStorage } from "./storages.ts";
import { type CreateStorage, DAY, start } from "./world.ts";

/** Starts a process that has a timer, and whose relay has seen that. */
async function startShop(create: CreateStorage<SqlStorage>) {
  const world = await start(create);
  const shop = await world.process("a");
  /** The relay has begun a new round by the time it publishes the second event. */
  async function inspectAfter(ms: number): Promise<void> {
    world.clock.block(ms);
    for (const _event of [1, 2]) {
      const count = shop.heard.length;
      await shop.write("a", "now");
      await world.until(() => shop.heard.length > count, 5);
    }
  }
  await shop.write("a", "timer", { id: "timer", delay: DAY });
  await inspectAfter(5_000);
  return { ...world, shop, inspectAfter };
}

/** Adds the tests for one database. */
export function operatorTests(create: CreateStorage<SqlStorage>, dialect: Dialect): void {
  for (const table of tableNames(dialect)) {
    test(`after ${table} was dropped, no transaction fails, and the loss is logged once`, async () => {
      await using world = await startShop(create);
      await world.query(`DROP TABLE ${table}`);
      assert.equal(await world.first(world.shop.mesh, "open"), table === "muon_handled");
      assert.equal(await world.shop.cancel("a", "timer"), table !== "muon_outbox");
      await world.inspectAfter(5_000);
      assert.equal(world.logged(new RegExp(`"error".*were dropped.*"tables":"${table}","lost"`)), 1);
      assert.equal(world.logged(/was emptied/), 0);
    });
  }

  test("an idle relay creates dropped tables again, each time", async () => {
    await using world = await startShop(create);
    for (const count of [1, 2]) {
      await world.query("DROP TABLE muon_outbox");
      await world.until(() => world.logged(/were dropped.*events for later/) === count);
      await world.until(async () => (await world.shop.state()).problem === undefined);
      await world.inspectAfter(0);
    }
  });

  for (
    const [table, lost] of [["muon_outbox", "events for later.*a timer"], ["muon_handled", "handled twice"]]
  ) {
    test(`after ${table} was emptied, the loss is logged once`, async () => {
      await using world = await startShop(create);
      await world.query(`DELETE FROM ${table}`);
      await world.shop.write("a", "new", { id: "new", delay: DAY });
      for (const _inspection of [1, 2]) await world.inspectAfter(5_000);
      assert.equal(world.logged(new RegExp(`was emptied.*${table}.*${lost}`)), 1);
      assert.equal(world.logged(/"level":"error"/), 1);
    });
  }

  test("timers that are canceled, reassigned or published, and ids that expire, are no loss", async () => {
    await using world = await startShop(create);
    const { shop } = world;
    const ends = [
      () => shop.cancel("a", "timer"),
      () => shop.write("a", "timer", { id: "timer", delay: 0 }),
      () => shop.later().deliverNow("a", "timer"),
      () => shop.reassign("redis://a:6379", "another"),
      () => world.clock.block(31 * DAY),
    ];
    for (const end of ends) {
      await end();
      await world.inspectAfter(5_000);
      await shop.write("a", "timer", { id: "timer", delay: DAY });
      await world.inspectAfter(0);
    }
    assert.equal(world.logged(/"level":"error"/), 0);
  });

  for (const [fate, result] of [["accepts", undefined], ["refuses", new RefusedMessage("too large")]]) {
    test(`an event in a new table survives when the broker ${fate} the former event of its position`, async () => {
      await using world = await start(create);
      const response = Promise.withResolvers<unknown>();
      const shop = await world.process("a", (_, word) => word === "former" ? response.promise : undefined);
      await shop.write("a", "former");
      await world.until(() => shop.tried.length === 1, 5);
      await world.query("DROP TABLE muon_outbox");
      await shop.write("a", "new");
      response.resolve(result);
      await world.until(() => shop.heard.includes("new"));
      assert.deepEqual(shop.tried.map(({ word }) => word), ["former", "new"]);
    });
  }
}
