/** Which events of an outbox have the same `ctx.uniqueEventId`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { notBeforeOf, uniqueIdOf } from "../../runtime/broker/internal/event_identity.ts";
import { inKv, inSqlite } from "../../tests/support/outbox/storages.ts";
import { down, start } from "../../tests/support/outbox/world.ts";

const countEvents = (messages) => new Set(messages.map((message) => uniqueIdOf("a", message))).size;

for (const [name, storage] of Object.entries({ "a store": inKv, SQLite: inSqlite })) {
  test(`in ${name}, each setting of a timer is a new event`, async () => {
    await using world = await start(storage);
    const shop = await world.process("a");
    const due = world.clock.wall() + 300;
    for (const [before, delay] of [300, 0, 0].entries()) {
      await shop.write("a", "renew", { id: "7", delay });
      await world.until(() => shop.heard.length > before);
    }
    assert.equal(countEvents(shop.messages), 3);
    assert.equal(notBeforeOf(shop.messages[0]), due);
  });

  test(`in ${name}, a timer that is due stays when it is set again while the broker is away`, async () => {
    await using world = await start(storage);
    let away = true;
    const shop = await world.process("a", () => away ? down() : undefined);
    for (const word of ["first", "second"]) {
      await shop.write("a", word, { id: "7", delay: 300 });
      await world.clock.advance(20_000);
    }
    away = false;
    await world.clock.advance(20_000);
    assert.deepEqual(shop.heard, ["first", "second"]);
  });

  test(`in ${name}, an event that is repeated with its id is the same event`, async () => {
    await using world = await start(storage);
    const shop = await world.process("a");
    for (const count of [1, 2]) {
      await shop.write("a", "paid", { id: "7" });
      await world.until(() => shop.heard.length === count);
    }
    await shop.mesh.publish("a", "paid", { id: "7" });
    assert.equal(countEvents(shop.messages), 1);
  });

  test(`in ${name}, an event cannot have reserved metadata, such as its own occurrence`, async () => {
    await using world = await start(storage);
    const shop = await world.process("a");
    for (const key of ["muon-occurrence", "micro-verified-account"]) {
      await assert.rejects(async () => await shop.write("a", "paid", { metadata: { [key]: "1/" } }), {
        message: new RegExp(`metadata "${key}" cannot be sent with an event`),
      });
    }
    await shop.write("a", "shipped");
    await world.until(() => shop.heard.length > 0);
    assert.deepEqual(shop.heard, ["shipped"]);
  });
}

test("a timer that is relayed twice is one event", async () => {
  await using world = await start(inKv);
  const shop = await world.process("a");
  await shop.write("a", "renew", { id: "7", delay: 300 });
  world.hooks.commit = ([{ key, value }]) => {
    if (shop.heard.length === 1 && key.includes("/now/") && value === null) {
      throw new Error("the disk is gone");
    }
  };
  await world.until(() => shop.heard.length === 2);
  assert.equal(countEvents(shop.messages), 1);
});
