/** What `first` does alike in all databases. `tests/support/outbox/first_suite.ts` tests the rows in each of them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, SILENT } from "../../mod.ts";
import { MESH_INTERNALS } from "../../runtime/mesh/mesh_internals.ts";
import { createVirtualSystem, inMemory } from "../../testing.ts";
import { startAsker } from "../../tests/support/outbox/asker.ts";
import { inSqlite } from "../../tests/support/outbox/storages.ts";
import { start } from "../../tests/support/outbox/world.ts";
import { shopWith } from "../../tests/support/worlds/shortcuts.ts";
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
  const context = { system, use: ({ open }) => open(), [MESH_INTERNALS]: { services: [{ subscriptions }] } };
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

/** Sends one event to methods that call `first` with the arguments that their functions return. */
async function resultsOf(world, methods, { edition, queue }) {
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
      shopWith({}, { name: "shop", members: [], subscriptions, edition }),
      Object.fromEntries(handlers),
    );
  await service.start();
  await service.publish("paid", 1, { id: "1" });
  await world.clock.advance(10);
  return results;
}

const EDITION = { definition: { edition: 2027, subscriptions: [] } };
const theEvent = () => [];
const scoped = (scope) => (ctx) => [{ key: ctx.uniqueEventId, scope }];

test("with the edition, first refuses a text and a key without a scope, and records nothing", async () => {
  await using world = await start(inSqlite);
  await using shop = await startAsker(world, EDITION);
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
    edition: 2027,
    queue: "q",
  });
  assert.match(mail, /^TypeError.*takes no text.*write first\(tx\)/);
  assert.deepEqual(await world.column("SELECT event FROM muon_handled"), []);
  assert.equal(await shop.call("pay", { key: "1", scope: "credits" }), true);
});

test("beside a service without the edition, first refuses only in the handlers of the other service", async () => {
  await using world = await start(inSqlite);
  await using shop = await startAsker(world, { ...EDITION, names: ["shop", "stock"] });
  await assert.rejects(shop.call("pay", { key: "1" }));
  assert.equal(await shop.withoutContext({ key: "1" }), true);
});

test("with the edition, first(tx) needs a queue in which its method is alone on the topic", async () => {
  await using world = await start(inSqlite);
  const how = { edition: 2027, queue: "shop" };
  const { mail, book } = await resultsOf(world, { mail: theEvent, book: theEvent }, how);
  const { each } = await resultsOf(world, { each: theEvent }, { edition: 2027 });
  for (const result of [mail, book, each]) assert.match(result, /^TypeError.*key: ctx.uniqueEventId!, scope/);
  assert.deepEqual(await resultsOf(world, { mail: theEvent }, how), { mail: true });

  const subscriptions = [["paid", "a", "credit"], ["paid", "b", "debit"], ["refunded", "a", "debit"]]
    .map(([topic, queue, member]) => ({ topic, queue, member, durable: false }));
  await using shop = await startAsker(world, { definition: { edition: 2027, subscriptions } });
  assert.equal(await shop.event("refunded", "2"), true);
  assert.equal(await shop.event("paid", "3"), true);
});

test("methods that move from first(tx) to scopes keep their records, and can then be reordered", async () => {
  for (const queue of ["shop", undefined]) {
    await using world = await start(inSqlite);
    const [mail, book] = [scoped("mail"), scoped("book")];
    await resultsOf(world, { mail: theEvent, book: scoped("another") }, { queue });
    const how = { edition: 2027, queue };
    assert.deepEqual(await resultsOf(world, { mail, book }, how), { mail: false, book: true });
    assert.deepEqual(await resultsOf(world, { book, send: mail }, how), { book: false, send: false });
  }
});

test("with adopt, a scope shares its keys with nodes that have none yet, and keeps them over a rename", async () => {
  await using world = await start(inSqlite);
  await using before = await startAsker(world);
  await using after = await startAsker(world, EDITION);
  await using renamed = await startAsker(world, { ...EDITION, names: ["payments"] });
  const scope = "credits";
  for (const given of ["1", { key: "2" }, { key: "3" }]) await before.call("pay", given);
  for (const key of ["1", "2"]) assert.equal(await after.call("pay", { key, scope, adopt: true }), false);
  assert.equal(await after.call("pay", { key: "3", scope }), true);
  assert.equal(await after.call("pay", { key: "4", scope, adopt: true }), true);
  assert.equal(await before.call("pay", { key: "4" }), false);
  for (const key of ["1", "4"]) assert.equal(await renamed.call("refund", { key, scope }), false);
});
