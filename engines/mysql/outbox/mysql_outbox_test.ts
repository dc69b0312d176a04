// test: slow, on node
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { createPool } from "mysql2/promise";
import { connect, SILENT } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { ENGINE, mysql, mysqlEvents, transaction } from "../../../tests/fixtures/mysql_orders.ts";
import { orderPlaced } from "../../../tests/fixtures/orders.ts";
import { keepAlive } from "../../../tests/support/keep_alive.ts";
import { firstTests } from "../../../tests/support/outbox/first_suite.ts";
import { laneTests } from "../../../tests/support/outbox/lane_suite.ts";
import { leaseTests } from "../../../tests/support/outbox/lease_suite.ts";
import { lockTests } from "../../../tests/support/outbox/lock_suite.ts";
import { operatorTests } from "../../../tests/support/outbox/operator_suite.ts";
import { relayTests } from "../../../tests/support/outbox/relay_suite.ts";
import { inSql } from "../../../tests/support/outbox/storages.ts";
import { tableTests } from "../../../tests/support/outbox/table_suite.ts";
import { listener, outboxTests, type Transact } from "../../../tests/support/outbox/transaction_suite.ts";
import { DAY, numbers, start } from "../../../tests/support/outbox/world.ts";
import { without } from "../../../tools/programs.ts";
import { type Server, startServer } from "../../../tools/servers/server.ts";
import { outbox } from "../../../os/mod.ts";
import { MAX_LEASE_DURATION } from "../../../os/outbox/outbox_store.ts";
import { createOutboxTablesSql } from "../../../os/outbox/sql/tables.ts";
import { freeLease, takeLease } from "./leases.ts";
import { wrapMysqlClient } from "./query.ts";

const inMysql: Transact = (caller, work) => {
  const outbox = caller.use(mysqlEvents);
  return transaction(caller.use(mysql), async (open) => {
    await work({
      insert: (id) => open.query("INSERT INTO orders VALUES (?)", [id]),
      publish: (id, options) => outbox.publish(open, orderPlaced, { id }, options),
      publishOrder: (order, options) => outbox.publish(open, orderPlaced, order, options),
      first: (key) => outbox.first(open, { key, scope: "tests" }),
    });
  });
};

async function storageIn(pool) {
  await pool.query("DROP TABLE IF EXISTS muon_outbox, muon_outbox_locks, muon_handled");
  const database = { name: "sql", open: () => pool, close() {} };
  return inSql({
    database,
    events: outbox(database),
    transact: (work) => transaction(pool, work),
    query: async (statement) => (await pool.query(statement))[0],
    putOld: (...values) =>
      pool.query("INSERT INTO muon_outbox (id, topic, header, body) VALUES (?, 'a', ?, ?)", values),
    markFormat: (version) => [`ALTER TABLE muon_outbox COMMENT = 'muon_format_${version}'`],
    pause: () => pool.query("SELECT 1"),
    polls: true,
  });
}

async function leasesIn(pool) {
  await pool.query("DROP TABLE IF EXISTS muon_outbox_locks");
  await pool.query(createOutboxTablesSql("mysql", ["muon_outbox_locks"])[0]);
  const on = wrapMysqlClient(pool);
  return {
    lasts: MAX_LEASE_DURATION,
    take: (owner, lease) => takeLease(on, lease, { owner, ms: MAX_LEASE_DURATION }),
    free: (owner, lease) => freeLease(on, lease, owner),
    pass: (ms) => pool.query("UPDATE muon_outbox_locks SET time = time - ?", [ms * 1_000]),
  };
}

// The outbox alone does not keep a process alive.
let alive: Disposable;
before(() => void (alive = keepAlive()));
after(() => alive[Symbol.dispose]());

describe(`an outbox in ${ENGINE}`, { skip: without(ENGINE) }, () => {
  let server: Server;
  const memory = () => ({ ...inMemory(), log: SILENT, settings: { mysql: server.url } });
  before(async () => {
    server = await startServer(ENGINE);
    await using mesh = await connect(memory());
    await mesh.use(mysql).query("CREATE TABLE orders (id TEXT)");
  }, { timeout: 120_000 });
  after(() => server[Symbol.asyncDispose]());

  outboxTests({ transact: inMysql, settings: () => memory().settings, resource: mysqlEvents });

  test("refuses a pool, and a connection without a transaction", async () => {
    await using mesh = await connect(memory());
    const publish = async (on) => await mesh.use(mysqlEvents).publish(on, orderPlaced, { id: "1" });
    await assert.rejects(publish(mesh.use(mysql)), /pass what getConnection/);
    const connection = await mesh.use(mysql).getConnection();
    await assert.rejects(publish(connection), /no open transaction.*beginTransaction/);
    connection.release();
  });

  test("an open transaction delays no other event, also if both have one for later", async () => {
    await using mesh = await connect(memory());
    await using orders = await listener(memory());
    await inMysql(mesh, async ({ publish }) => {
      await publish("slow", { key: "a" });
      await publish("tomorrow", { delay: 86_400_000 });
      for (const [at, options] of [{ key: "b" }, { delay: 50 }, { key: "b" }].entries()) {
        await inMysql(mesh, ({ publish }) => publish(`${at}`, options));
        await orders.until(at + 1);
      }
    });
    assert.deepEqual(await orders.until(4), ["0", "1", "2", "slow"]);
  });

  describe("its relay and tables", () => {
    let pool;
    before(() => void (pool = createPool(server.url)));
    after(() => pool.end());
    relayTests(() => storageIn(pool));
    tableTests(() => storageIn(pool));
    firstTests(() => storageIn(pool));
    laneTests(() => storageIn(pool));
    leaseTests(() => leasesIn(pool));
    lockTests(() => storageIn(pool));
    operatorTests(() => storageIn(pool), "mysql");

    test("a timer that an earlier release has moved is still found", async () => {
      await using world = await start(() => storageIn(pool));
      const shop = await world.process("a");
      await shop.write("a", "x", { id: "trial", delay: DAY });
      await pool.query("UPDATE muon_outbox_locks SET time = time + 1");
      await pool.query("UPDATE muon_outbox SET position = position + 1");
      assert.equal(await shop.cancel("a", "trial"), true);
    });

    test("a timer's position that another event has got since does not cancel that event", async () => {
      await using world = await start(() => storageIn(pool));
      const shop = await world.process("a");
      await shop.write("a", "x", { id: "former", delay: DAY });
      await pool.query("TRUNCATE muon_outbox");
      await shop.write("a", "x", { id: "new", delay: DAY });
      assert.deepEqual([await shop.cancel("a", "former"), await shop.cancel("a", "new")], [false, true]);
    });

    test("for an account that may not create tables, the error names the command that prints them", async () => {
      await using world = await start(() => storageIn(pool));
      await pool.query("CREATE USER clerk");
      await pool.query("GRANT SELECT, INSERT, UPDATE, DELETE ON test.* TO clerk");
      const clerk = createPool({ host: "127.0.0.1", port: server.port, user: "clerk", database: "test" });
      const events = outbox({ name: "sql", open: () => clerk, close: () => clerk.end() });
      const { mesh } = await world.process("a", undefined, { open() {} });
      const publishing = transaction(clerk, (open) => mesh.use(events).publish(open, "a", "x"));
      await assert.rejects(publishing, /muon sql outbox --dialect mysql/);
    });

    test("timers that are due together do not wait for an open transaction", async () => {
      await using world = await start(() => storageIn(pool));
      const shop = await world.process("a");
      for (const word of numbers(3)) await shop.write("a", word, { delay: DAY });
      await transaction(pool, async (open) => {
        await shop.mesh.use(world.events).publish(open, "a", "open");
        world.clock.block(DAY);
        await world.until(() => shop.heard.length === 3);
      });
    });

    test("the outbox stays in its database when the pool's connections use another", async () => {
      await using world = await start(() => storageIn(pool));
      await pool.query("CREATE DATABASE tenant");
      const single = createPool({ uri: server.url, connectionLimit: 1 });
      const events = outbox({ name: "sql", open: () => single, close: () => single.end() });
      const shop = await world.process("a", undefined, { open: (mesh) => mesh.use(events) });
      const opened = shop.mesh.use(events);
      await events.ready(opened);
      await single.query("USE tenant");
      await transaction(single, async (open) => {
        await opened.publish(open, "a", "timer", { id: "1", delay: DAY });
        assert.equal(await opened.cancelEvent(open, "a", "1"), true);
        assert.deepEqual([
          await opened.first(open, { key: "paid", scope: "tests" }),
          await opened.first(open, { key: "paid", scope: "tests" }),
        ], [true, false]);
      });
      world.clock.block(DAY);
      await transaction(single, (open) => opened.publish(open, "a", "now"));
      await world.until(() => shop.heard.includes("now"));
      assert.deepEqual([await world.query("SHOW TABLES FROM tenant"), world.logged(/"(warn|error)"/)], [
        [],
        0,
      ]);
    });

    test("the outbox is not ready while the server is read-only", async () => {
      await using world = await start(() => storageIn(pool));
      await world.leave("a", []);
      await pool.query("CREATE USER writer");
      await pool.query("GRANT SELECT, INSERT, UPDATE, DELETE ON test.* TO writer");
      const writer = createPool({ host: "127.0.0.1", port: server.port, user: "writer", database: "test" });
      const events = outbox({ name: "sql", open: () => writer, close: () => writer.end() });
      const opened = (await world.process("a", undefined, { open() {} })).mesh.use(events);
      await pool.query("SET GLOBAL read_only = 1");
      await assert.rejects(events.ready(opened), /cannot be written.*read-only/)
        .finally(() => pool.query("SET GLOBAL read_only = 0"));
      await events.ready(opened);
    });

    test("locks and leases have the names that other releases use", async () => {
      await using world = await start(() => storageIn(pool));
      await world.leave("a", ["now"], { key: "ada" });
      await world.leave("a", ["later"], { id: "1", delay: DAY });
      const names = [["key", "ada"], ["event", "a", "1"], ["lane", "redis://a:6379"], [
        "lane",
        "redis://a:6379 common",
      ]];
      const hashes = names.map((name) => createHash("sha256").update(JSON.stringify(name)).digest("hex"));
      assert.deepEqual(await world.column("SELECT name FROM muon_outbox_locks ORDER BY name"), hashes.sort());
    });

    test("a key with a common row stays a repeat, and delays no other key", async () => {
      await using world = await start(() => storageIn(pool));
      const events = (await world.process("a")).mesh.use(world.events);
      const first = (key) => transaction(pool, (open) => events.first(open, { key, scope: "tests" }));
      await first("creates the tables");
      await pool.query("INSERT INTO muon_handled VALUES (SHA2(?, 256), ?)", [
        '["old",""]',
        Date.now() * 1_000,
      ]);
      for (const round of ["a", "b"]) {
        await transaction(pool, async (repeating) => {
          assert.equal(await events.first(repeating, { key: "old", scope: "tests" }), false);
          for (const number of numbers(20)) assert.equal(await first(round + number), true);
        });
      }
    });

    test("first sees the records that were committed after its snapshot", async () => {
      await using world = await start(() => storageIn(pool));
      const events = (await world.process("a")).mesh.use(world.events);
      const pay = (key) => transaction(pool, (open) => events.first(open, { key, scope: "payments" }));
      await pay("creates the tables");
      await transaction(pool, async (open) => {
        await open.query("SELECT * FROM muon_handled");
        await pay("1");
        assert.equal(await events.first(open, { key: "1", scope: "payments" }), false);
        assert.equal(await events.first(open, { key: "1", scope: "refunds" }), true);
      });
    });

    test("all old locks and ids of handled events are deleted", async () => {
      await using world = await start(() => storageIn(pool));
      await world.process("a");
      const tables = ["muon_handled", "muon_outbox_locks"];
      const rows = numbers(1_001).map((name) => [name, 1]);
      for (const table of tables) await pool.query(`INSERT INTO ${table} (name, time) VALUES ?`, [rows]);
      world.clock.block(DAY);
      const old = tables.map((table) => `SELECT 1 FROM ${table} WHERE time = 1`).join(" UNION ");
      await world.until(async () => (await world.query(old)).length === 0);
    });

    test("the outbox rolls back a transaction that the program has left in the pool", async () => {
      await using world = await start(() => storageIn(pool));
      const single = createPool({ uri: server.url, connectionLimit: 1 });
      await single.query("BEGIN");
      await single.query("INSERT INTO orders VALUES ('left open')");
      const events = outbox({ name: "sql", open: () => single, close: () => single.end() });
      const shop = await world.process("a", undefined, { open: (mesh) => mesh.use(events) });
      assert.equal(await shop.reassign("old", "new"), 0);
      assert.deepEqual(await world.query("SELECT 1 FROM orders WHERE id = 'left open'"), []);
    });
  });
});
