/** What `first` does alike in all databases. `tests/support/outbox/first_suite.ts` tests the rows in each of them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, SILENT } from "../../mod.ts";
import { createVirtualSystem, inMemory } from "../../testing.ts";
import { startAsker } from "../../tests/support/outbox/asker.ts";
import { storeRow } from "../../tests/support/outbox/first_suite.ts";
import { inSqlite } from "../../tests/support/outbox/storages.ts";
import { start } from "../../tests/support/outbox/world.ts";
import { shopWith } from "../../tests/support/worlds/shortcuts.ts";

test("first refuses what names neither an event nor a key, and records nothing", async () => {
  await using world = await start(inSqlite);
  await using shop = await startAsker(world);
  for (
    const [given, message] of [
      [[], /needs an event with an id/],
      [[undefined], /cannot record undefined/],
      [[null], /cannot record null/],
      [[{}], /key must be a text/],
      [[{ key: 42 }], /key must be a text.*42/],
      [[{ key: "1", scope: "" }], /scope must be a text/],
      [[{ key: "1", scpoe: "a" }], /scpoe/],
    ]
  ) await assert.rejects(shop.withoutContext(...given), { name: "TypeError", message });
  assert.deepEqual(await world.column("SELECT event FROM muon_handled"), []);
});

test("with adopt, a service keeps its keys when it moves to another process", async () => {
  await using world = await start(inSqlite);
  await using both = await startAsker(world, { names: ["shop", "stock"] });
  await using stock = await startAsker(world, { names: ["stock"] });
  for (const [key, before, after] of [["1", both, stock], ["2", stock, both]]) {
    assert.equal(await before.withoutContext({ key, scope: "a", adopt: true }), true);
    assert.equal(await after.withoutContext({ key, scope: "b", adopt: true }), false);
  }
});

test("with adopt, a subscribed function has its own keys on all its topics, also after another was added", async () => {
  await using world = await start(inSqlite);
  const done = [];
  let scopes = 0;
  const [credit, mail, debit] = ["credit", "mail", "debit"].map((name) => (key, ctx) => {
    world.sql.exec("BEGIN");
    if (ctx.use(world.events).first(world.sql, { key, scope: `scope-${scopes++}`, adopt: true })) {
      done.push(name);
    }
    world.sql.exec("COMMIT");
  });
  const earlier = [["paid", credit], ["paid", mail], ["reconciled", credit]];
  for (const subscriptions of [earlier, [["refunded", debit], ...earlier]]) {
    const system = createVirtualSystem({ clock: world.clock });
    await using service = createService({
      ...inMemory({ isolated: true }),
      name: "shop",
      system,
      log: SILENT,
    });
    for (const [topic, handler] of subscriptions) {
      service.subscribe(topic, handler, { queue: "ledger", durable: false });
    }
    await service.start();
    for (const [topic] of subscriptions) await service.publish(topic, "1", { id: "1" });
    await world.clock.advance(10);
  }
  assert.deepEqual(done, ["credit", "mail", "debit"]);
  assert.deepEqual(await world.column("SELECT handler FROM muon_handled WHERE handler LIKE 'method%'"), [
    "method paid#1 of queue ledger",
    "method paid#2 of queue ledger",
    "method refunded#1 of queue ledger",
  ]);
});

/** Sends one event to methods that call `first` with the arguments that their functions return. */
async function resultsOf(world, methods, { queue }) {
  const results = {};
  const delivery = queue === undefined ? { everyNode: true } : { queue, durable: false };
  const subscriptions = Object.keys(methods).map((member) => ({ topic: "paid", member, ...delivery }));
  const handlers = Object.entries(methods).map(([member, argumentsOf]) => [member, async (_, ctx) => {
    results[member] = await world.transact((open) => ctx.use(world.events).first(open, ...argumentsOf(ctx)))
      .catch(String);
  }]);
  const system = createVirtualSystem({ clock: world.clock });
  await using service = createService({ ...inMemory({ isolated: true }), system, log: SILENT })
    .handle(
      shopWith({}, { name: "shop", members: [], subscriptions }),
      Object.fromEntries(handlers),
    );
  await service.start();
  await service.publish("paid", 1, { id: "1" });
  await world.clock.advance(10);
  return results;
}

const theEvent = () => [];
const scoped = (scope) => (ctx) => [{ key: ctx.uniqueEventId, scope }];

test("first refuses a text and a key without a scope, and records nothing", async () => {
  await using world = await start(inSqlite);
  await using shop = await startAsker(world);
  for (const given of ["1", { key: "1" }, { key: "1", adopt: true }]) {
    await assert.rejects(shop.withoutContext(given), {
      name: "TypeError",
      message: /key, scope.*adopt: true/,
    });
    await assert.rejects(shop.call("pay", given));
  }
  await assert.rejects(shop.withoutContext(), /needs an event with an id/);
  await assert.rejects(
    shop.withoutContext({ key: "1", scope: "a", adopt: "a" }),
    /adopt must be true or false/,
  );
  const { mail } = await resultsOf(world, { mail: (ctx) => [ctx.eventId] }, {
    queue: "q",
  });
  assert.match(mail, /^TypeError.*cannot record "1".*write first\(tx\)/);
  assert.deepEqual(await world.column("SELECT event FROM muon_handled"), []);
  assert.equal(await shop.call("pay", { key: "1", scope: "credits" }), true);
});

test("first(tx) needs a queue in which its method is alone on the topic", async () => {
  await using world = await start(inSqlite);
  const how = { queue: "shop" };
  const { mail, book } = await resultsOf(world, { mail: theEvent, book: theEvent }, how);
  const { each } = await resultsOf(world, { each: theEvent }, {});
  for (const result of [mail, book, each]) assert.match(result, /^TypeError.*key: ctx.uniqueEventId!, scope/);
  assert.deepEqual(await resultsOf(world, { mail: theEvent }, how), { mail: true });

  const subscriptions = [["paid", "a", "credit"], ["paid", "b", "debit"], ["refunded", "a", "debit"]]
    .map(([topic, queue, member]) => ({ topic, queue, member, durable: false }));
  await using shop = await startAsker(world, { definition: { subscriptions } });
  assert.equal(await shop.event("refunded", "2"), true);
  assert.equal(await shop.event("paid", "3"), true);
});

test("methods that move from first(tx) to scopes keep their records, and can then be reordered", async () => {
  await using world = await start(inSqlite);
  const [mail, book] = [scoped("mail"), scoped("book")];
  const how = { queue: "shop" };
  await resultsOf(world, { mail: theEvent }, how);
  assert.deepEqual(await resultsOf(world, { mail, book }, how), { mail: false, book: true });
  assert.deepEqual(await resultsOf(world, { book, send: mail }, how), { book: false, send: false });
});

test("with adopt, a scope finds the keys that were stored without one, and keeps them over a rename", async () => {
  await using world = await start(inSqlite);
  await using shop = await startAsker(world);
  await using renamed = await startAsker(world, { names: ["payments"] });
  const scope = "credits";
  for (const id of ["1", "2"]) {
    await storeRow(world, { use: shop.use, id, handler: "method Shop.Pay of service shop" });
  }
  assert.equal(await shop.call("pay", { key: "1", scope, adopt: true }), false);
  assert.equal(await shop.call("pay", { key: "2", scope }), true);
  assert.equal(await renamed.call("refund", { key: "1", scope }), false);
});

test("first stores one row for an event or a key, and with adopt also the rows of a key without a scope", async () => {
  await using world = await start(inSqlite);
  await using shop = await startAsker(world);
  const handlers = () => world.column("DELETE FROM muon_handled RETURNING handler").then((all) => all.sort());
  await shop.event("paid", "1");
  assert.deepEqual(await handlers(), ["queue shop"]);
  await shop.call("pay", { key: "1", scope: "credits" });
  assert.deepEqual(await handlers(), ["scope credits"]);
  await shop.call("pay", { key: "1", scope: "credits", adopt: true });
  assert.deepEqual(await handlers(), [
    "copy for shop.",
    "method Shop.Pay of service shop",
    "scope credits",
    "shop.",
  ]);
});
