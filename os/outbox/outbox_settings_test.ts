/** An outbox shares the program's connections, whatever their settings. */
// test: slow, on node
// test: programs
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { after, test } from "node:test";
import { createConnection, createPool } from "mysql2/promise";
import { z } from "zod";
import { connect, createService, SILENT } from "../../mod.ts";
import { lineLogger } from "../../runtime/base/log/log.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { ENGINE, transaction } from "../../tests/fixtures/mysql_orders.ts";
import { relays } from "../../tests/support/outbox/client_settings.ts";
import { without } from "../../tools/programs.ts";
import { startServer } from "../../tools/servers/server.ts";
import { event, kv, outbox, table } from "../mod.ts";

const servers = {};
const serverOf = (name) => servers[name] ??= startServer(name);
after(() => Promise.all(Object.values(servers).map(async (server) => (await server)[Symbol.asyncDispose]())));

const options = (log = SILENT) => ({ ...inMemory(), log });

const POOLS = {
  "nestTables": { nestTables: true },
  "nestTables with a separator": { nestTables: "_" },
  "rowsAsArray": { rowsAsArray: true },
  "typeCast off": { typeCast: false },
  "a function for typeCast": { typeCast: (field) => `<${field.string()}>` },
  "namedPlaceholders": { namedPlaceholders: true },
  "queryFormat": { queryFormat: (sql, values) => sql.replace(/:(\w+)/g, (_, name) => values[name]) },
  "numbers as texts": { supportBigNumbers: true, bigNumberStrings: true, flags: ["-FOUND_ROWS"] },
  "autocommit off": { session: "SET autocommit = 0" },
  "chained transactions": { session: "SET completion_type = 1" },
};
let databases = 0;

async function mysqlDatabase() {
  const server = await serverOf(ENGINE);
  const name = `settings${++databases}`;
  const root = await createConnection(server.url);
  await root.query(`CREATE DATABASE ${name}`);
  await root.query(`USE ${name}`);
  return {
    root,
    url: server.url.replace(/test$/, name),
    rows: async (from = "muon_outbox") => (await root.query(`SELECT 1 FROM ${from}`))[0].length,
    [Symbol.asyncDispose]: () => root.end(),
  };
}

function poolOf(uri, { session, ...settings } = {}) {
  const open = () => {
    const pool = createPool({ uri, connectionLimit: 2, ...settings });
    return session ? pool.on("connection", (connection) => connection.query(session)) : pool;
  };
  return { name: "pool", open, close: (pool) => pool.end() };
}

const inMysql = { skip: without(ENGINE), timeout: 120_000 };

for (const [name, settings] of Object.entries(POOLS)) {
  test(`a pool of MySQL with ${name}`, inMysql, async () => {
    await using database = await mysqlDatabase();
    await relays(poolOf(database.url, settings), { transact: transaction, rows: database.rows });
  });
}

test(
  "a server without autocommit keeps events, entries and rows, and the program's setting",
  inMysql,
  async () => {
    await using database = await mysqlDatabase();
    await database.root.query("SET GLOBAL autocommit = 0");
    try {
      const transact = async (pool, work) => {
        assert.equal(Number((await pool.query("SELECT @@autocommit AS own"))[0][0].own), 0);
        await transaction(pool, work);
      };
      await relays(poolOf(database.url, { connectionLimit: 1 }), { transact, rows: database.rows });
      // There, a new connection needs no BEGIN.
      const withoutBegin = async (_, work) => {
        const connection = await createConnection(database.url);
        await work(connection).then(() => connection.commit()).finally(() => connection.end());
      };
      await relays(poolOf(database.url), { transact: withoutBegin, rows: database.rows });
      await using mesh = await connect({ ...options(), settings: { kv: database.url } });
      const rows = mesh.use(table("rows", z.object({ n: z.number() })));
      for (const n of [1, 2]) {
        await rows.set("a", { n });
        assert.equal(await rows.count({ where: { n } }), 1);
      }
      await mesh.use(kv("notes", z.string())).set("a", "one");
      assert.equal(await database.rows("muon_kv_entries"), 2);
    } finally {
      await database.root.query("SET GLOBAL autocommit = 1");
    }
  },
);

test("a database of SQLite that returns arrays and big integers", async () => {
  const database = new DatabaseSync(":memory:", { returnArrays: true, readBigInts: true });
  await relays({ name: "sql", open: () => database, close: () => database.close() }, {
    transact(_, work) {
      database.exec("BEGIN");
      work(database);
      database.exec("COMMIT");
    },
    rows: () => database.prepare("SELECT 1 FROM muon_outbox").all().length,
  });
});

test("a relay that cannot make sense of its rows says so", async () => {
  const database = new DatabaseSync(":memory:");
  const prepare = (sql) => ({
    all: (...values) => database.prepare(sql).all(...values).map((row) => ({ row })),
  });
  const odd = { exec: (sql) => database.exec(sql), prepare, isTransaction: false };
  const lines = [];
  await using mesh = await connect(options(lineLogger((line) => lines.push(line))));
  mesh.use(outbox({ name: "sql", open: () => odd }));
  await until(() => /events wait in the outbox.*rows of another shape/s.test(lines.join()));
});

test("a write to a bucket publishes and cancels by the name of a topic", async () => {
  const heard = [];
  await using service = createService({ ...options(), name: "shop" })
    .subscribe("placed", (text) => void heard.push(text), { everyNode: true });
  await service.start();
  const notes = service.use(kv("notes", z.string()));
  await notes.set("a", "one", { publish: event("placed", "later", { id: "1", delay: 60_000 }) });
  assert.equal(await notes.cancelEvent("placed", "1"), true);
  await notes.set("a", "two", { publish: event("placed", "now") });
  assert.equal(await until(() => heard[0]), "now");
});
