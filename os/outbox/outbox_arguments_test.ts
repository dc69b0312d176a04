/** What `outbox` and its methods accept, and for whom `first` remembers an event. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { z } from "zod";
import { createService, Method, Service, SILENT, Subscribe, topic } from "../../mod.ts";
import { outboxes } from "../../runtime/events/outboxes.ts";
import { createVirtualSystem, inMemory } from "../../testing.ts";
import { inSqlite } from "../../tests/support/outbox/storages.ts";
import { start } from "../../tests/support/outbox/world.ts";
import { event, outbox } from "../mod.ts";

const outboxIn = (database) => outbox({ name: "sql", open: () => database });
const away = () => Promise.reject(new Error("the server is away"));
const misuse = (message) => ({ name: "TypeError", message });

/** Clients whose server is away, with what passes for a transaction and what does not. */
const CLIENTS = {
  "PostgreSQL": {
    pool: { begin: away, unsafe: away, listen: away },
    transaction: { savepoint: away, unsafe: away },
    wrong: [undefined, { unsafe: away }],
    advice: /pass the argument that sql.begin passes/,
  },
  "MySQL with callbacks": {
    pool: { escapeId() {}, promise: () => ({ getConnection: away }) },
    transaction: { beginTransaction: away, query: away },
    wrong: [undefined, { query: away }, { beginTransaction: away, promise() {} }],
    advice: /pass what getConnection of mysql2\/promise returns/,
  },
};

function assertNoTransaction(events, given, advice) {
  assert.throws(() => events.publish(given, "a", "x"), misuse(advice));
  assert.throws(() => events.cancelEvent(given, "a", "1"), misuse(advice));
  assert.throws(() => events.first(given, { key: "1", scope: "tests" }), misuse(advice));
}

test("a service does not start with an outbox in something that is no known database", async () => {
  for (const database of [null, {}, { begin: away }, { unsafe: away }, { escapeId() {} }]) {
    await using service = createService({
      ...inMemory(),
      log: SILENT,
      name: "shop",
      uses: [outboxIn(database)],
    });
    await assert.rejects(
      service.start(),
      /"outbox".*outbox needs a database of node:sqlite.*or a pool of mysql2/,
    );
  }
});

for (const [name, { pool, transaction, wrong, advice }] of Object.entries(CLIENTS)) {
  test(`with ${name}, the transaction and the event are checked before a statement is sent`, async () => {
    await using world = await start(inSqlite);
    const events = (await world.process("a")).mesh.use(outboxIn(pool));
    for (const given of wrong) assertNoTransaction(events, given, advice);
    const slow = topic("a", z.string().refine((word) => Promise.resolve(word === "good")));
    await assert.rejects(events.publish(transaction, slow, "bad"), {
      status: "internal",
      message: /event for a/,
    });
    await assert.rejects(events.publish(transaction, slow, "good"), /the server is away/);
  });
}

test("with SQLite, each method needs an open transaction", async () => {
  await using world = await start(inSqlite);
  const events = (await world.process("a")).mesh.use(world.events);
  for (const given of [undefined, world.sql]) assertNoTransaction(events, given, /no open transaction/);
});

test("wrong topics and ids, and in SQLite an asynchronous schema, are refused", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  const events = shop.mesh.use(world.events);
  await world.transact((sql) => {
    for (const wrong of [undefined, "", "a b"]) {
      assert.throws(() => events.publish(sql, wrong, "x"), misuse(/Topic name must be/));
      assert.throws(() => events.cancelEvent(sql, wrong, "1"), misuse(/Topic name must be/));
      assert.throws(() => events.cancelEvent(sql, "a", wrong), misuse(/The id of an event/));
    }
    for (const wrong of ["", 1]) assert.throws(() => events.first(sql, wrong), misuse(/cannot record/));
    const slow = topic("a", z.string().refine(() => Promise.resolve(false)));
    assert.throws(() => events.publish(sql, slow, "x"), misuse(/is asynchronous/));
  });
  await world.clock.advance(0);
  assert.deepEqual(shop.tried, []);
});

test("with SQLite, a transaction of another connection is refused", async () => {
  await using world = await start(inSqlite);
  const other = new DatabaseSync(":memory:");
  other.exec("BEGIN");
  const events = (await world.process("a")).mesh.use(world.events);
  assertNoTransaction(events, other, /no open transaction/);
  await world.transact(() => assertNoTransaction(events, {}, /no open transaction/));
});

test("publishAll returns the ids in order, and adds no event if one is invalid", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  const events = shop.mesh.use(world.events);
  await world.transact((sql) => {
    for (const wrong of [undefined, event("a", "x"), ["a"]]) {
      assert.throws(() => events.publishAll(sql, wrong), misuse(/needs an array of what event/));
    }
    assert.throws(
      () => events.publishAll(sql, [event("a", "x"), event("a", "x", { id: "" })]),
      misuse(/"id"/),
    );
    assert.deepEqual(events.publishAll(sql, ["b", "a"].map((id) => event("a", id, { id }))), ["b", "a"]);
  });
  await world.clock.advance(0);
  assert.deepEqual(shop.heard, ["b", "a"]);
});

test("a layer of the program needs a function run", () => {
  assert.throws(() => outbox({ name: "sql", open() {} }, () => []), misuse(/must be \{ run/));
});

test("a closed outbox is no longer reported", async () => {
  await using world = await start(inSqlite);
  const shop = await world.process("a");
  const open = shop.mesh.use(outboxes);
  await shop.stop();
  assert.deepEqual(await open.states(), []);
});

test("with adopt, first records a key for each handler, under the stored names", async () => {
  await using world = await start(inSqlite);
  let scopes = 0;
  const note = (ctx) =>
    world.transact((open) =>
      void ctx.use(world.events).first(open, { key: "order 1", scope: `${scopes++}`, adopt: true })
    );
  @Service("shop")
  class Shop {
    @Method()
    pay(_, ctx) {
      return note(ctx);
    }

    @Subscribe("paid", { everyNode: true })
    count(_, ctx) {
      return note(ctx);
    }

    @Subscribe("paid", { queue: "mails" })
    thank(_, ctx) {
      return note(ctx);
    }

    @Subscribe("paid", { queue: "mails" })
    bill(_, ctx) {
      return note(ctx);
    }
  }
  const system = createVirtualSystem({ clock: world.clock });
  await using service = createService({ ...inMemory(), system, log: SILENT, uses: [world.events] }).handle(
    Shop,
  );
  await service.start();
  await note(service);
  await service.client("shop").pay();
  await service.publish("paid", 1);
  await world.clock.advance(10);
  assert.deepEqual(
    await world.column("SELECT handler FROM muon_handled WHERE handler NOT LIKE 'scope %' ORDER BY handler"),
    [
      "",
      "copy for ",
      "copy for queue mails",
      "copy for queue mails bill",
      "copy for shop.",
      "copy for shop.count",
      "method Shop.Pay of service shop",
      "method bill of queue mails",
      "method count of service shop",
      "method thank of queue mails",
      "queue mails",
      "queue mails bill",
      "service shop",
      "shop.",
      "shop.count",
    ],
  );
});
