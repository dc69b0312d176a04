/** How a node shows that its outbox cannot be written, or publishes nothing. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inKv, inSqlite } from "../../tests/support/outbox/storages.ts";
import { down, start } from "../../tests/support/outbox/world.ts";
import { SteppedClock } from "../../tests/support/stepped_time.ts";

/** Returns what a service shows of its outbox. */
async function signsOf({ mesh }) {
  const { unready, stalled } = await mesh.call("shop", "Debug.Health", undefined);
  return { unready, stalled, gauge: /^muon_relay_stalled\{.*\} (\d)$/m.exec(await mesh.metrics())?.[1] };
}

const WELL = { unready: undefined, stalled: undefined, gauge: "0" };

for (const [name, storage] of Object.entries({ sql: inSqlite, kv: inKv })) {
  test(`a broker that is away shows after 10 s, and the node with the outbox ${name} stays ready`, async () => {
    await using world = await start(storage);
    let away = true;
    const uses = world.events === undefined ? [] : [world.events];
    const fails = () => away ? new Error("redis://ada:s3cret@host is down") : undefined;
    const shop = await world.process("a", fails, { service: "shop", uses });
    await shop.write("orders", "1");
    await world.clock.advance(9_900);
    assert.deepEqual(await signsOf(shop), WELL);
    for (const _minute of [1, 2]) {
      await world.clock.advance(60_000);
      const { unready, stalled, gauge } = await signsOf(shop);
      assert.deepEqual([unready, gauge], [undefined, "1"]);
      assert.match(stalled[name], /does not take the events of orders: .*host is down/);
      assert.doesNotMatch(stalled[name], /s3cret/);
    }
    away = false;
    await world.until(() => shop.heard.length === 1);
    assert.deepEqual(await signsOf(shop), WELL);
  });
}

test("a topic that fails shows while other topics are published", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a", (topic) => topic === "secret" ? down() : undefined, {
    service: "shop",
  });
  await shop.write("secret", "1");
  for (let seconds = 0; seconds < 15; seconds++) {
    await shop.write("open", "x").then(() => world.clock.advance(1_000));
  }
  assert.equal(shop.heard.length, 15);
  assert.match((await signsOf(shop)).stalled.sql, /events of secret/);
});

test("a node whose events another node publishes shows nothing", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a", down, { service: "shop" });
  await shop.write("a", "1");
  await world.clock.advance(20_000);
  await world.process("a", undefined, { service: "shop" });
  await world.clock.advance(6_000);
  assert.deepEqual(await signsOf(shop), WELL);
});

test("a database that cannot be written makes the node not ready, and its relay shows", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a", undefined, { service: "shop", uses: [world.events] });
  await shop.write("a", "1", { delay: 100 });
  world.sql.exec("PRAGMA query_only = 1");
  await world.clock.advance(11_000);
  const { unready, stalled } = await signsOf(shop);
  assert.match(unready.outbox, /cannot be written.*readonly/);
  assert.match(stalled.sql, /cannot be read or changed.*readonly/);
  world.sql.exec("PRAGMA query_only = 0");
  await world.clock.advance(6_000);
  assert.deepEqual([await signsOf(shop), shop.heard], [WELL, ["1"]]);
});

test("a transaction of SQLite that stays open is logged, and the node stays ready", async () => {
  await using world = await start(inSqlite);
  const clock = Object.assign(new SteppedClock(world.clock.wall()), { virtual: false });
  const shop = await world.process("a", undefined, { clock });
  await clock.advance(0);
  world.sql.exec("BEGIN");
  await world.events.ready(shop.mesh.use(world.events));
  await clock.advance(6_100);
  world.sql.exec("COMMIT");
  await clock.advance(1_000);
  assert.equal(world.logged(/events wait.*transaction of the program stays open/), 1);
});
