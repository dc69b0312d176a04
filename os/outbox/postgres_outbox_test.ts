// test: slow, on deno
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import postgres from "postgres";
import { connect, SILENT } from "../../mod.ts";
import { utf8 } from "../../runtime/util/bytes.ts";
import { inMemory } from "../../testing.ts";
import { orderPlaced, postgresEvents, sql } from "../../tests/fixtures/orders.ts";
import { keepAlive } from "../../tests/support/keep_alive.ts";
import { relays } from "../../tests/support/outbox/client_settings.ts";
import { relayTests } from "../../tests/support/outbox/relay_suite.ts";
import { inSql } from "../../tests/support/outbox/storages.ts";
import { listener, outboxTests, type Transact } from "../../tests/support/outbox/transaction_suite.ts";
import { without } from "../../tools/programs.ts";
import { type Server, startServer } from "../../tools/servers/server.ts";
import { outbox } from "../mod.ts";

const inPostgres: Transact = async (caller, work) => {
  const outbox = caller.use(postgresEvents);
  await caller.use(sql).begin(async (transaction) => {
    await work({
      insert: (id) => transaction`INSERT INTO orders VALUES (${id})`,
      publish: (id, options) => outbox.publish(transaction, orderPlaced, { id }, options),
      first: (eventId) => outbox.first(transaction, eventId),
    });
  });
};

async function storageIn(sql) {
  await sql`DROP TABLE IF EXISTS muon_outbox, muon_handled`;
  return inSql({
    events: outbox({ name: "sql", open: () => sql, close() {} }),
    transact: (work) => sql.begin(work),
    query: async (statement) => [...await sql.unsafe(statement)],
    putOld: (id, header, body) =>
      sql`INSERT INTO muon_outbox (id, topic, header, body) VALUES (${id}, 'a', ${header}, ${utf8(body)})`,
    markFormat: (version) => [`COMMENT ON TABLE muon_outbox IS 'muon_format_${version}'`],
    pause: () => sql`SELECT 1`,
  });
}

// The outbox alone does not keep a process alive.
let alive: Disposable;
before(() => void (alive = keepAlive()));
after(() => alive[Symbol.dispose]());

describe("an outbox in PostgreSQL", { skip: without("postgres") }, () => {
  let server: Server;
  before(async () => {
    server = await startServer("postgres");
    await using mesh = await connect({ ...inMemory(), settings: { sql: server.url } });
    await mesh.use(sql)`CREATE TABLE orders (id TEXT)`;
  });
  after(() => server[Symbol.asyncDispose]());

  const TRANSFORMS = {
    "other names of columns": postgres.pascal,
    "undefined for NULL": { value: { from: (value) => value ?? undefined } },
  };

  for (const [name, transform] of Object.entries(TRANSFORMS)) {
    test(`a pool of PostgreSQL with ${name}`, { timeout: 120_000 }, async () => {
      const { url } = server;
      const open = () => postgres(url, { transform, onnotice() {} });
      const plain = postgres(url);
      await relays({ name: "sql", open, close: (sql) => sql.end() }, {
        transact: (sql, work) => sql.begin(work),
        rows: async () => (await plain`SELECT 1 FROM muon_outbox`).length,
      }).finally(() => plain.end());
    });
  }

  outboxTests({ transact: inPostgres, settings: () => ({ sql: server.url }), resource: postgresEvents });

  test("refuses a pool instead of a transaction", async () => {
    await using mesh = await connect({ ...inMemory(), log: SILENT, settings: { sql: server.url } });
    const pool = mesh.use(sql);
    await assert.rejects(
      async () => await mesh.use(postgresEvents).publish(pool as never, orderPlaced, { id: "1" }),
      /pass the argument that sql.begin passes/,
    );
  });

  test("has its tables in the first schema of the search path", async () => {
    await using production = await connect({ ...inMemory(), log: SILENT, settings: { sql: server.url } });
    const pool = production.use(sql);
    await pool`CREATE SCHEMA staging`;
    await inPostgres(production, ({ first }) => first("paid"));
    const settings = { sql: `${server.url}?search_path=staging,public` };
    await using staging = await connect({ ...inMemory(), log: SILENT, settings });
    await inPostgres(staging, async ({ first }) => assert.equal(await first("paid"), true));
    assert.equal((await pool`SELECT * FROM staging.muon_handled`).length, 1);
  });

  test("continues after the server was killed and started again", async () => {
    const memory = { ...inMemory(), log: SILENT, settings: { sql: server.url } };
    await using mesh = await connect(memory);
    await using orders = await listener(memory);
    mesh.use(postgresEvents);
    await server.kill();
    await server.restart();
    await inPostgres(mesh, ({ publish }) => publish("after the restart"));
    assert.deepEqual(await orders.until(1), ["after the restart"]);
  });

  describe("its relay", () => {
    let pool;
    before(() => void (pool = postgres(server.url, { onnotice() {} })));
    after(() => pool.end());
    relayTests(() => storageIn(pool));
  });
});
