/** An outbox in PostgreSQL does not trust the connections that it borrows from the program. */
// test: slow, on bun
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import postgres from "postgres";
import { createService, jsonLogger } from "../../../mod.ts";
import { outboxes } from "../../../runtime/events/outboxes.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { numbers } from "../../../tests/support/outbox/world.ts";
import { without } from "../../../tools/programs.ts";
import { type Server, startServer } from "../../../tools/servers/server.ts";
import { event, outbox } from "../../../os/mod.ts";
import { createOutboxTablesSql } from "../../../os/outbox/sql/tables.ts";

describe("an outbox on the program's pool", { skip: without("postgres") }, () => {
  let server: Server;
  let databases = 0;
  before(async () => void (server = await startServer("postgres")));
  after(() => server[Symbol.asyncDispose]());

  /** Starts a service on a new database. `prepare` runs before that, as the database's owner. */
  async function startShop({ prepare = "SELECT 1", isLazy = false, lane, ...options } = {}) {
    const database = `shop${++databases}`;
    await using admin = postgres(server.url);
    await admin.unsafe(`CREATE DATABASE ${database}`);
    const owner = postgres(server.url, { database, onnotice() {} });
    await owner.unsafe(prepare);
    const sql = postgres(server.url, { database, onnotice() {}, ...options });
    const events = outbox({ name: "sql", open: () => sql, close() {} }, { lane });
    const [heard, lines] = [[], []];
    const log = jsonLogger((line) => lines.push(line));
    const service = createService({ ...inMemory(), name: "shop", log, uses: isLazy ? [] : [events] })
      .subscribe("a", (word) => void heard.push(word), { everyNode: true, concurrency: 1 });
    await service.start();
    return {
      owner,
      sql,
      service,
      heard,
      lines,
      ready: () => events.ready(service.use(events)),
      publish: (open, ...words) =>
        service.use(events).publishAll(open, words.map((word) => event("a", word))),
      schemas: async () =>
        (await owner`SELECT schemaname FROM pg_tables WHERE tablename = 'muon_outbox' ORDER BY 1`.values())
          .flat(),
      [Symbol.asyncDispose]: () => service.stop().then(() => Promise.all([sql.end(), owner.end()])),
    };
  }

  test("a pool of one connection serves the program and the relay", async () => {
    await using shop = await startShop({ max: 1 });
    for (const word of numbers(20)) await shop.sql.begin((open) => shop.publish(open, word));
    await until(() => shop.heard.length === 20);
    assert.deepEqual(shop.heard, numbers(20));
  });

  test("while each statement waits for the pool, the lease grows, and the node stays ready", async () => {
    await using shop = await startShop({ max: 1 });
    await shop.owner.unsafe(`CREATE TABLE leases (seconds float);
      CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
        INSERT INTO leases VALUES (extract(epoch FROM NEW.time - now())); RETURN NEW; END';
      CREATE TRIGGER note AFTER INSERT ON muon_outbox FOR EACH ROW WHEN (NEW.position < 0) EXECUTE FUNCTION note()`);
    let [isBusy, committed] = [true, 0];
    const load = numbers(8).map(async () => {
      for (; isBusy; committed += 10) {
        await shop.sql.begin((open) => shop.publish(open, ...numbers(10)).then(() => sleep(60)));
      }
    });
    await until(() => shop.heard.length >= 300);
    const check = shop.ready().then(() => "the check");
    assert.equal(await Promise.race([shop.sql`SELECT 1`.then(() => "a statement"), check]), "the check");
    isBusy = false;
    await Promise.all(load);
    await until(() => shop.heard.length >= committed);
    const [{ longest }] = await shop.owner`SELECT max(seconds) AS longest FROM leases`;
    assert.deepEqual([shop.heard.length, longest > 2.5], [committed, true]);
  });

  test("the outbox stays in its schema when a connection keeps another search path or role", async () => {
    const prepare =
      'CREATE SCHEMA tenant; CREATE SCHEMA "o$1?"; CREATE ROLE guest; GRANT ALL ON SCHEMA tenant TO guest';
    await using shop = await startShop({ prepare, max: 1, connection: { search_path: '"o$1?"' } });
    await shop.sql`SET search_path = tenant`;
    await shop.sql.begin((open) => shop.publish(open, "1"));
    await until(() => shop.heard.length === 1);
    await shop.sql`SET ROLE guest`;
    for (const _check of ["the write", "the tables"]) await assert.rejects(shop.ready(), /permission denied/);
    await shop.sql`RESET ROLE`;
    await shop.owner`DROP TABLE "o$1?".muon_outbox`;
    await shop.sql.begin((open) => shop.publish(open, "2"));
    await until(() => shop.heard.length === 2);
    assert.deepEqual(await shop.schemas(), ["o$1?"]);
  });

  test("an outbox that is first used in a tenant's transaction is not in that tenant's schema", async () => {
    await using shop = await startShop({ prepare: "CREATE SCHEMA tenant", isLazy: true });
    await shop.sql.begin((open) => open`SET LOCAL search_path = tenant`.then(() => shop.publish(open, "1")));
    await until(() => shop.heard.length === 1);
    assert.deepEqual(await shop.schemas(), ["muon"]);
  });

  test("a transaction of another database is refused", async () => {
    await using shop = await startShop();
    await using other = postgres(server.url);
    await assert.rejects(other.begin((open) => shop.publish(open, "1")), /this transaction is in postgres/);
  });

  test("events that nobody publishes in other schemas are reported", async () => {
    const row = (mark, time = "now() - interval '1 minute'") =>
      `INSERT INTO muon_outbox (id, topic, header, body, refused, time) VALUES ('1', 'a', '{}', '', ${mark}, ${time})`;
    const rows = {
      stranded: [
        row("NULL"),
        row("'waits for memory'"),
        row("'waits for memory until 2020-01-01T00:00:00.000Z'"),
      ],
      recent: [row("'waits for memory'", "now() + interval '1 hour'")],
      not_due: [
        row("'waits for memory until 2999-01-01T00:00:00.000Z'"),
        row("'waits for other'"),
        row("'too large'"),
      ],
      relayed: [
        row("'waits for memory'"),
        "INSERT INTO muon_outbox OVERRIDING SYSTEM VALUE VALUES (-1, '', '', NULL, '', '', now() + interval '1 hour')",
      ],
    };
    const prepare = Object.entries(rows).flatMap(([schema, inserts]) => [
      `CREATE SCHEMA ${schema}; SET search_path = ${schema}`,
      ...createOutboxTablesSql("postgres"),
      ...inserts,
    ]).join(";");
    await using shop = await startShop({ prepare });
    const [{ stranded }] = await shop.service.use(outboxes).states();
    assert.deepEqual(stranded, [{ table: "stranded.muon_outbox", events: 3 }]);
  });

  test("the outbox is not ready on a read-only connection, or without the right to insert", async () => {
    const prepare = `${createOutboxTablesSql("postgres").join(";")}; CREATE ROLE clerk LOGIN;
      GRANT ALL ON muon_outbox, muon_handled TO clerk`;
    await using shop = await startShop({ prepare, max: 1, user: "clerk" });
    await shop.sql`SET default_transaction_read_only = on`;
    await assert.rejects(shop.ready(), /cannot be written.*read-only/);
    await shop.sql`SET default_transaction_read_only = off`;
    await shop.ready();
    await shop.owner`REVOKE INSERT ON muon_outbox FROM clerk`;
    await assert.rejects(shop.ready(), /cannot be written.*permission denied/);
  });

  test("a long backlog is not read for each page, also if the server expects an empty table", async () => {
    await using shop = await startShop({ max: 1, lane: "service" });
    await shop.owner.unsafe("ALTER TABLE muon_outbox SET (autovacuum_enabled = off)");
    await shop.sql.begin((open) => shop.publish(open, ...numbers(30_000)));
    await until(() => shop.heard.length === 30_000);
    await shop.sql`SELECT pg_stat_force_next_flush()`;
    await shop.sql`SELECT 1`;
    const [{ read }] = await shop.owner`SELECT seq_tup_read + idx_tup_fetch AS read FROM pg_stat_user_tables
      WHERE relname = 'muon_outbox'`;
    assert.ok(read < 8 * 30_000, `${read} rows were read`);
  });

  test("a page that cannot be deleted is not published again", async () => {
    await using shop = await startShop();
    await shop.owner.unsafe(`CREATE SEQUENCE tries;
      CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
        IF nextval(''tries'') < 3 THEN RAISE ''disk is full''; END IF; RETURN OLD; END';
      CREATE TRIGGER fail BEFORE DELETE ON muon_outbox FOR EACH ROW WHEN (OLD.position > 0) EXECUTE FUNCTION fail()`);
    await shop.sql.begin((open) => shop.publish(open, "1"));
    await until(async () => (await shop.owner`SELECT 1 FROM muon_outbox`).length === 0);
    assert.deepEqual(shop.heard, ["1"]);
    assert.match(shop.lines.join(), /events wait.*disk is full/);
  });
});
