/** What `first` does alike in all databases. `tests/support/outbox/first_suite.ts` tests the rows in each of them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, SILENT } from "../../mod.ts";
import { OWN_PARTS } from "../../runtime/mesh/own_parts.ts";
import { createVirtualSystem, inMemory } from "../../testing.ts";
import { startAsker } from "../../tests/support/outbox/asker.ts";
import { inSqlite } from "../../tests/support/outbox/storages.ts";
import { start } from "../../tests/support/outbox/world.ts";
import { claimOf } from "./first.ts";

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

test("first warns once about a text that is the event's id, if the queue has several topics", async () => {
  for (
    const [methods, expected] of [
      [{ "order.paid": "credit" }, 0],
      [{ "order.paid": "credit", "order.refunded": "debit" }, 1],
    ]
  ) {
    await using world = await start(inSqlite);
    await using shop = await startAsker(world, { methods });
    const warnings = () =>
      shop.lines.filter((line) => /first\(tx, \{ key \}\).*scope.*"queue":"shop"/.test(line));
    for (const given of [[], [{ key: "1" }], ["another id"]]) await shop.event("order.paid", "1", ...given);
    assert.deepEqual(warnings(), []);
    for (const id of ["2", "3"]) await shop.event("order.paid", id, id);
    assert.equal(warnings().length, expected);
  }
});

test("for that warning, a pattern counts as several topics, and other queues do not count", () => {
  const subscriptions = [{ topic: "order.*", queue: "all" }, { topic: "paid", queue: "one" }, {
    topic: "a.*",
  }];
  const system = createVirtualSystem();
  const context = { system, use: ({ open }) => open(), [OWN_PARTS]: { services: [{ subscriptions }] } };
  const warned = [];
  const log = { warn: (_, { queue }) => warned.push(queue) };
  for (const subscription of subscriptions) {
    claimOf(["1"], { context, call: { subscription, log, eventId: "1", uniqueEventId: "unique" } });
  }
  assert.deepEqual(warned, ["all"]);
});

test("a service keeps its keys when it moves to another process", async () => {
  await using world = await start(inSqlite);
  await using both = await startAsker(world, { names: ["shop", "stock"] });
  await using stock = await startAsker(world, { names: ["stock"] });
  for (const [key, before, after] of [["1", both, stock], ["2", stock, both]]) {
    assert.equal(await before.withoutContext({ key }), true);
    assert.equal(await after.withoutContext({ key }), false);
  }
});

test("a subscribed function has its own keys on all its topics, also after another was added", async () => {
  await using world = await start(inSqlite);
  const done = [];
  const [credit, mail, debit] = ["credit", "mail", "debit"].map((name) => (key, ctx) => {
    world.sql.exec("BEGIN");
    if (ctx.use(world.events).first(world.sql, { key })) done.push(name);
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
    for (const [topic, handler] of subscriptions) service.subscribe(topic, handler, { queue: "ledger" });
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

test("first warns once when it passes a text that earlier releases took for a repeat", async () => {
  await using world = await start(inSqlite);
  await using shop = await startAsker(world);
  await using stock = await startAsker(world, { names: ["stock"] });
  const warnings = ({ lines }) => lines.filter((line) => /scope.*same deployment/.test(line)).length;
  for (const id of ["1", "1", "2", "3"]) await shop.call("pay", id);
  assert.equal(await shop.call("refund", { key: "3" }), true);
  await shop.withoutContext("1");
  assert.equal(warnings(shop), 0);
  for (const id of ["1", "2"]) assert.equal(await shop.call("refund", id), true);
  assert.equal(warnings(shop), 1);
  assert.equal(await stock.withoutContext("1"), true);
  assert.equal(warnings(stock), 1);
});
