/** When an outbox in MySQL takes connections from the program's pool, and how it gives them back. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { start } from "../../../tests/support/outbox/world.ts";
import { outbox } from "../../../os/mod.ts";
import { tableNames } from "../../../os/outbox/sql/tables.ts";

const TABLES = tableNames("mysql").map((name) => ({ name, comment: "muon_format_1" }));

/** A pool of a server whose outbox stays empty. It records the statements, and what becomes of each connection. */
function scriptedPool(clock) {
  const server = { hasTables: true, isExhausted: false, fails: false, sent: [], looks: [], ends: [] };
  function resultOf(sql) {
    if (server.fails) throw new Error("connection lost");
    server.sent.push(sql);
    if (sql.includes("information_schema")) return server.hasTables ? TABLES : [];
    if (sql.startsWith("CREATE")) server.hasTables = true;
    if (sql.startsWith("INSERT") && !server.hasTables) {
      throw Object.assign(new Error(), { code: "ER_NO_SUCH_TABLE" });
    }
    if (sql.includes("@@autocommit")) return [{ 1: 1 }];
    if (!sql.includes("AS unmarked")) {
      return sql.startsWith("SELECT") ? [] : { affectedRows: 1, serverStatus: 1 };
    }
    server.looks.push(clock.now());
    return [{ unmarked: null, shared: null, own: null, next: null }];
  }
  const connection = {
    query: async ({ sql }) => [await resultOf(sql)],
    beginTransaction() {},
    release: () => server.ends.push("released"),
    destroy: () => server.ends.push("destroyed"),
  };
  const getConnection = () => server.isExhausted ? new Promise(() => {}) : Promise.resolve(connection);
  const events = outbox({ name: "sql", open: () => ({ escapeId() {}, getConnection }) });
  return {
    server,
    events,
    open: (mesh) => mesh.use(events),
    write: (mesh, topic, word) => mesh.use(events).publish(connection, topic, word),
  };
}

test("after an event is added, the relay looks for its commit after 5 ms, and then less and less often", async () => {
  await using world = await start(scriptedPool);
  const shop = await world.process("a");
  const began = world.clock.now();
  // The second event does not put off the first look, and the third starts the series anew.
  for (const pause of [3, 17, 2_000]) {
    await shop.write("a", "x");
    await world.clock.advance(pause);
  }
  assert.deepEqual(world.server.looks.map((time) => time - began), [
    0,
    5,
    15,
    25,
    35,
    55,
    95,
    175,
    335,
    655,
    1_655,
  ]);
});

test("tables that exist are not created, and not checked for each event", async () => {
  await using world = await start(scriptedPool);
  const shop = await world.process("a");
  await world.clock.advance(2_000);
  await shop.write("a", "x");
  assert.equal(world.server.sent.filter((sql) => /information_schema|CREATE/.test(sql)).length, 1);
});

test("an outbox that closes just after its first event leaves no timer", async () => {
  await using world = await start(scriptedPool);
  world.server.hasTables = false;
  const shop = await world.process("a", undefined, { open() {} });
  await shop.write("a", "x");
  await shop.stop();
  assert.equal(world.clock.pending, 0);
});

test("a connection on which a statement has failed does not return to the pool", async () => {
  await using world = await start(scriptedPool);
  world.server.fails = true;
  await world.process("a");
  await world.clock.advance(0);
  assert.deepEqual([world.server.ends, world.logged(/events wait.*connection lost/)], [["destroyed"], 1]);
  world.server.fails = false;
  await world.clock.advance(100);
  assert.equal(world.server.ends.at(-1), "released");
});

test("a transaction needs no second connection if the tables exist", async () => {
  await using world = await start(scriptedPool);
  world.server.isExhausted = true;
  const shop = await world.process("a");
  await Promise.all([shop.write("a", "x"), world.clock.advance(5_000)]);
  assert.match(world.server.sent.at(-2), /^INSERT INTO muon_outbox /);
});

test("a transaction fails after 5 s if no connection is free to create the tables", async () => {
  await using world = await start(scriptedPool);
  Object.assign(world.server, { hasTables: false, isExhausted: true });
  const shop = await world.process("a");
  let error;
  shop.write("a", "x").catch((thrown) => error = thrown);
  await world.clock.advance(4_999);
  assert.equal(error, undefined);
  await world.clock.advance(1);
  assert.deepEqual([error.status, error.id], ["unavailable", "muon.outbox"]);
  assert.match(error.detail, /List it in uses/);
});

test("a statement that fails for another reason than a missing table takes no second connection", async () => {
  await using world = await start(scriptedPool);
  const shop = await world.process("a");
  await world.clock.advance(0);
  Object.assign(world.server, { fails: true, ends: [] });
  await assert.rejects(shop.write("a", "x"), /connection lost/);
  assert.deepEqual(world.server.ends, []);
});

test("the readiness check of an outbox asks the database each time", async () => {
  await using world = await start(scriptedPool);
  const opened = (await world.process("a")).mesh.use(world.events);
  await world.clock.advance(0);
  await world.events.ready(opened);
  world.server.fails = true;
  await assert.rejects(world.events.ready(opened), /connection lost/);
});
