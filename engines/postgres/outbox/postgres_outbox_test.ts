// test: slow, on deno
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, before, describe, test } from "node:test";
import postgres from "postgres";
import { connect, SILENT } from "../../../mod.ts";
import { errorReason } from "../../../runtime/base/model/errors.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { orderPlaced, postgresEvents, sql } from "../../../tests/fixtures/orders.ts";
import { keepAlive } from "../../../tests/support/keep_alive.ts";
import { relays } from "../../../tests/support/outbox/client_settings.ts";
import { firstTests } from "../../../tests/support/outbox/first_suite.ts";
import { laneTests } from "../../../tests/support/outbox/lane_suite.ts";
import { leaseTests } from "../../../tests/support/outbox/lease_suite.ts";
import { lockTests } from "../../../tests/support/outbox/lock_suite.ts";
import { operatorTests } from "../../../tests/support/outbox/operator_suite.ts";
import { relayTests } from "../../../tests/support/outbox/relay_suite.ts";
import { inSql } from "../../../tests/support/outbox/storages.ts";
import { tableTests } from "../../../tests/support/outbox/table_suite.ts";
import { listener, outboxTests, type Transact } from "../../../tests/support/outbox/transaction_suite.ts";
import { DAY, down, numbers, start } from "../../../tests/support/outbox/world.ts";
import { without } from "../../../tools/programs.ts";
import { type Server, startServer } from "../../../tools/servers/server.ts";
import { event, outbox } from "../../../os/mod.ts";
import { MAX_LEASE_DURATION } from "../../../os/outbox/outbox_store.ts";
import { createOutboxTablesSql } from "../../../os/outbox/sql/tables.ts";
import { freeLease, takeLease } from "./leases.ts";
import { PostgresConnection } from "./query.ts";
import { ensureTables, locateTables } from "./tables.ts";

const inPostgres: Transact = async (caller, work) => {
  const outbox = caller.use(postgresEvents);
  await caller.use(sql).begin(async (transaction) => {
    await work({
      insert: (id) => transaction`INSERT INTO orders VALUES (${id})`,
      publish: (id, options) => outbox.publish(transaction, orderPlaced, { id }, options),
      publishOrder: (order, options) => outbox.publish(transaction, orderPlaced, order, options),
      first: (key) => outbox.first(transaction, { key, scope: "tests" }),
    });
  });
};

async function storageIn(sql) {
  await sql`DROP TABLE IF EXISTS muon_outbox, muon_handled`;
  const database = { name: "sql", open: () => sql, close() {} };
  return inSql({
    database,
    events: outbox(database),
    transact: (work) => sql.begin(work),
    query: async (statement) => [...await sql.unsafe(statement)],
    putOld: (id, header, body) =>
      sql`INSERT INTO muon_outbox (id, topic, header, body) VALUES (${id}, 'a', ${header}, ${utf8(body)})`,
    markFormat: (version) => [`COMMENT ON TABLE muon_outbox IS 'muon_format_${version}'`],
    pause: () => sql`SELECT 1`,
  });
}

async function leasesIn(sql) {
  await sql.unsafe(
    ["DROP TABLE IF EXISTS muon_outbox, muon_handled", ...createOutboxTablesSql("postgres")].join(";"),
  );
  const on = new PostgresConnection((text, values) => sql.unsafe(text, values));
  return {
    lasts: MAX_LEASE_DURATION,
    take: (owner, lease) => takeLease(on, lease, { owner, ms: MAX_LEASE_DURATION }),
    free: (owner, lease) => freeLease(on, lease, owner),
    pass: (ms) => sql.unsafe(`UPDATE muon_outbox SET time = time - interval '${ms} ms'`),
  };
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

  test("refuses a key that PostgreSQL cannot store as an invalid key, and takes a long one that it can", async () => {
    await using mesh = await connect({ ...inMemory(), log: SILENT, settings: { sql: server.url } });
    const events = mesh.use(postgresEvents);
    const first = (key) => mesh.use(sql).begin((open) => events.first(open, { key, scope: "a" }));
    const publish = (key) => mesh.use(sql).begin((open) => events.publish(open, "a", 1, { key }));
    const isInvalidKey = (error) => error instanceof TypeError && errorReason(error) === "invalid_key";
    const random = (bytes) => randomBytes(bytes / 2).toString("hex");
    for (const key of ["a\0", random(3_000), random(20_000)]) await assert.rejects(first(key), isInvalidKey);
    await assert.rejects(publish("a\0"), isInvalidKey);
    for (const key of ["a".repeat(20_000), random(2_000), "a\n"]) {
      assert.deepEqual([await first(key), await first(key)], [true, false]);
    }
    await publish(random(20_000));
  });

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
    assert.equal((await pool`SELECT DISTINCT event FROM staging.muon_handled`).length, 1);
  });

  test("continues after the server was killed and started again", async () => {
    const memory = { ...inMemory(), log: SILENT, settings: { sql: server.url } };
    await using mesh = await connect(memory);
    await using orders = await listener(memory);
    mesh.use(postgresEvents);
    await server.kill();
    await server.restart();
    // After failed attempts to connect, the package refuses the test's own statements until its next attempt.
    await until(() => mesh.use(sql)`SELECT 1`, { despiteErrors: true });
    await inPostgres(mesh, ({ publish }) => publish("after the restart"));
    assert.deepEqual(await orders.until(1), ["after the restart"]);
  });

  describe("its relay and tables", () => {
    let pool;
    before(() => void (pool = postgres(server.url, { onnotice() {} })));
    after(() => pool.end());
    relayTests(() => storageIn(pool));
    tableTests(() => storageIn(pool));
    firstTests(() => storageIn(pool));
    laneTests(() => storageIn(pool));
    leaseTests(() => leasesIn(pool));
    lockTests(() => storageIn(pool));
    operatorTests(() => storageIn(pool), "postgres");

    test("a transaction whose snapshot lacks a timer fails instead of leaving two", async () => {
      await using world = await start(() => storageIn(pool));
      const shop = await world.process("a");
      const moving = pool.begin("isolation level repeatable read", async (open) => {
        await open`SELECT 1`;
        await shop.write("a", "1", { id: "trial", delay: DAY });
        await shop.mesh.use(world.events).publish(open, "a", "2", { id: "trial", delay: DAY });
      });
      await assert.rejects(moving, { code: "40001" });
    });

    test("in a pool at repeatable read, a lease that changes meanwhile is no failure", async () => {
      await using world = await start(() => storageIn(pool));
      await world.leave("a", ["1"]);
      const url = `${server.url}?default_transaction_isolation=repeatable%20read`;
      const events = outbox({ name: "sql", open: () => postgres(url), close: (sql) => sql.end() });
      const lease = { shared: "redis://a:6379", own: "redis://a:6379 another lane" };
      const shop = await pool.begin(async (open) => {
        const on = new PostgresConnection((text, values) => open.unsafe(text, values));
        await takeLease(on, lease, { owner: "another process", ms: MAX_LEASE_DURATION });
        const shop = await world.process("a", undefined, { open: (mesh) => mesh.use(events) });
        world.lines.length = 0;
        await world.until(async () => (await pool`SELECT 1 FROM pg_locks WHERE NOT granted`).length > 0);
        return shop;
      });
      await world.until(() => shop.heard.length === 1);
      assert.equal(world.logged(/serialize/), 0);
    });

    test("a burst of timers takes no lock in shared memory, and only one open transaction notifies", async () => {
      await using world = await start(() => storageIn(pool));
      const events = (await world.process("a")).mesh.use(world.events);
      await pool.begin(async (open) => {
        await events.publishAll(open, numbers(500).map((id) => event("a", id, { id, key: id, delay: DAY })));
        await pool.begin(async (other) => {
          await events.publish(other, "a", "x");
          assert.deepEqual(await world.column("SELECT classid FROM pg_locks WHERE locktype = 'advisory'"), [
            "1836412004",
          ]);
        });
      });
    });

    test("a transaction whose search path leads elsewhere writes to the outbox, and gets no tables", async () => {
      await using world = await start(() => storageIn(pool));
      const shop = await world.process("a");
      const events = shop.mesh.use(world.events);
      await Promise.all([shop.state(), pool`CREATE SCHEMA tenant`]);
      const inTenant = (work) =>
        pool.begin((open) => open`SET LOCAL search_path = tenant`.then(() => work(open)));
      const first = (open) => events.first(open, { key: "open", scope: "tests" });
      await inTenant((open) => events.publish(open, "a", "1"));
      assert.equal(await inTenant(first), false);
      assert.deepEqual(await world.column("SELECT 1 FROM pg_tables WHERE schemaname = 'tenant'"), []);

      // Only the records of `first` go to tables that the tenant has.
      await inTenant((open) => open.unsafe(createOutboxTablesSql("postgres").join(";")));
      await inTenant((open) => events.publish(open, "a", "2"));
      await inTenant((open) => events.publish(open, "a", "timer", { id: "1", delay: DAY }));
      assert.equal(await inTenant((open) => events.cancelEvent(open, "a", "1")), true);
      assert.equal(await inTenant(first), true);
      await world.until(() => shop.heard.length === 2);
      assert.deepEqual(await world.column("SELECT 1 FROM tenant.muon_outbox"), []);
    });

    test("a sequence that is behind the rows is moved past them", async () => {
      await using world = await start(() => storageIn(pool));
      await world.leave("a", ["0", "1"]);
      await pool`ALTER TABLE muon_outbox ALTER position RESTART`;
      const writer = await world.process("a", down);
      await writer.state();
      await writer.write("a", "2");
      await writer.stop();
      const shop = await world.process("a");
      await world.until(() => shop.heard.length === 3);
      assert.deepEqual([shop.heard, world.logged(/sequence of muon_outbox was behind/) > 0], [
        numbers(3),
        true,
      ]);
    });

    test("a role that owns nothing works once the owner has done what the error says", async () => {
      await pool.unsafe("CREATE ROLE clerk LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC");
      await pool`DROP TABLE muon_outbox, muon_handled`;
      await using clerk = postgres(server.url, { user: "clerk", onnotice() {} });
      await using world = await start(() => storageIn(clerk));
      const shop = await world.process("a", undefined, { open: (mesh) => mesh.use(world.events) });
      await assert.rejects(
        shop.write("a", "x"),
        /lacks muon_outbox and muon_handled.*muon sql outbox --dialect postgres/,
      );
      await pool.unsafe(`${createOutboxTablesSql("postgres").join(";")};
        GRANT SELECT, INSERT, DELETE ON muon_outbox, muon_handled TO clerk; GRANT UPDATE ON muon_outbox TO clerk`);
      const refusal = await shop.write("a", "x").catch((error) => error);
      await pool.unsafe(/owner: (GRANT UPDATE ON .*muon_handled TO) role/.exec(refusal.detail)[1] + " clerk");
      await shop.write("a", "kept", { delay: DAY });
      await Promise.all(numbers(6).map((word) => shop.write("a", word, { id: "trial", delay: DAY })));
      assert.equal((await shop.state()).lanes[0].scheduled, 2);
      await pool`ALTER TABLE muon_outbox ALTER position RESTART`;
      const { detail } = await shop.write("a", "x").catch((error) => error);
      await pool.unsafe(/is behind its rows.*owner: (.*)/.exec(detail)[1]);
      await shop.write("a", "after");
      await world.until(() => shop.heard.includes("after"));
    });

    test("dropped tables return to their own schema, later in the search path", async () => {
      await pool.unsafe('CREATE SCHEMA "Own"');
      await using guest = postgres(server.url, {
        connection: { search_path: '"$user", public, "Own"' },
        onnotice() {},
      });
      await using world = await start(() => storageIn(guest));
      await guest.unsafe(createOutboxTablesSql("postgres", ["muon_handled"], '"Own".').join());
      const shop = await world.process("a");
      await shop.state();
      await guest`DROP TABLE muon_outbox, muon_handled`;
      await shop.write("a", "x");
      await world.until(() => shop.heard.length === 1);
      assert.equal((await world.column("SELECT 1 FROM pg_tables WHERE schemaname = 'Own'")).length, 2);
    });

    test("a reserved connection takes an event only after BEGIN", async () => {
      await using world = await start(() => storageIn(pool));
      const shop = await world.process("a");
      await using reserved = await pool.reserve();
      const publish = (word) => shop.mesh.use(world.events).publish(reserved, "a", word);
      await assert.rejects(publish("outside"), /no open transaction/);
      await reserved`BEGIN`.then(() => publish("inside")).then(() => reserved`COMMIT`);
      await world.until(() => shop.heard.length > 0);
      assert.deepEqual(shop.heard, ["inside"]);
    });

    test("a layer of the program gets only texts, and no $ but those of the parameters, in order", async () => {
      await using world = await start(() => storageIn(pool));
      const events = outbox({ name: "sql", open: () => pool, close() {} }, {
        run(on, sql, values) {
          assert.deepEqual(sql.match(/\$\d*|\?/g) ?? [], values.map((_, at) => `$${at + 1}`));
          assert.deepEqual(values, values.map(String));
          return on.unsafe(sql, values);
        },
      });
      const shop = await world.process("a", undefined, { open() {} });
      await pool.begin((open) => shop.mesh.use(events).publish(open, "a", "x", { id: "1", delay: 5 }));
      await world.until(() => shop.heard.length === 1);
    });

    /** Runs two calls in one transaction. The relay finds the tables between the first statements of the two. */
    async function whileTablesAreFound(world, calls) {
      const relayMayRun = Promise.withResolvers();
      let connection = Promise.resolve();
      let statements = 0;
      const events = outbox({ name: "sql", open: () => pool, close() {} }, {
        run(on, sql, values) {
          if (on === pool) return relayMayRun.promise.then(() => on.unsafe(sql, values));
          const isSecond = ++statements === 2;
          return connection = connection.then(async () => {
            if (isSecond) {
              relayMayRun.resolve();
              await shop.state();
            }
            return await on.unsafe(sql, values);
          });
        },
      });
      await pool.unsafe(createOutboxTablesSql("postgres").join(";"));
      const shop = await world.process("a", undefined, { open() {} });
      await pool.begin((open) => Promise.all(calls(shop.mesh.use(events), open)));
      return shop;
    }

    test("concurrent events of a transaction keep their order while the relay finds the tables", async () => {
      await using world = await start(() => storageIn(pool));
      const shop = await whileTablesAreFound(
        world,
        (events, open) => numbers(2).map((word) => events.publish(open, "a", word)),
      );
      await world.until(() => shop.heard.length === 2);
      assert.deepEqual(shop.heard, numbers(2));
    });

    test("a cancellation does not delete the timer of a later call while the relay finds the tables", async () => {
      await using world = await start(() => storageIn(pool));
      await whileTablesAreFound(world, (events, open) => [
        events.cancelEvent(open, "a", "trial"),
        events.publish(open, "a", "x", { id: "trial", delay: DAY }),
      ]);
      assert.deepEqual(await world.column("SELECT id FROM muon_outbox WHERE id = 'trial'"), ["trial"]);
    });

    test("a call that waits behind a failing call writes nothing, and the transaction can go on", async () => {
      await using world = await start(() => storageIn(pool));
      const shop = await world.process("a");
      const events = shop.mesh.use(world.events);
      const setTimer = (open) => events.publish(open, "a", "timer", { id: "trial", delay: DAY });
      await shop.state();
      await pool.begin(async (holder) => {
        await setTimer(holder);
        await pool.begin(async (open) => {
          await open`SET LOCAL lock_timeout = 50`;
          let calls;
          await assert.rejects(open.savepoint(async (inner) => {
            calls = await Promise.allSettled([setTimer(inner), events.publish(inner, "a", "rolled back")]);
            throw calls[0].reason;
          }));
          // A statement of the second call would have got 25P02, or been stored if the program had rolled back first.
          assert.deepEqual(calls.map(({ reason }) => reason.code), ["55P03", "55P03"]);
          await events.publish(open, "a", "kept");
        });
      });
      await world.until(() => shop.heard.length > 0);
      assert.deepEqual(shop.heard, ["kept"]);
    });

    test("a late answer that the tables are missing is no loss, if the relay has created them meanwhile", async () => {
      await using world = await start(() => storageIn(pool));
      const relayMayRun = Promise.withResolvers();
      const events = outbox({ name: "sql", open: () => pool, close() {} }, {
        async run(on, sql, values) {
          if (on === pool) await relayMayRun.promise;
          const rows = await on.unsafe(sql, values);
          if (on !== pool && /"muon_outbox":false/.test(rows[0]?.result)) {
            relayMayRun.resolve();
            await shop.state();
          }
          return rows;
        },
      });
      const shop = await world.process("a", undefined, { open() {} });
      await pool.begin((open) => shop.mesh.use(events).publish(open, "a", "x"));
      await world.until(() => shop.heard.length === 1);
      assert.equal(world.logged(/were dropped/), 0);
    });

    test("a key may be any text", async () => {
      await using world = await start(() => storageIn(pool));
      const shop = await world.process("a");
      const keys = ["", `$1 ? ' " \\ {ü}`, "\ud83d"];
      for (const key of keys) await shop.write("a", "x", { key });
      await world.until(() => shop.heard.length === keys.length);
      assert.deepEqual(shop.messages.map(({ key }) => key), keys.map((key) => key.toWellFormed()));
    });

    test("a commit wakes the relay, which listens until it stops", async () => {
      const listening = Promise.withResolvers();
      let listeners = 0;
      async function listen(channel, notified) {
        const { unlisten } = await pool.listen(channel, notified);
        listeners++;
        listening.resolve();
        return { unlisten: () => unlisten().then(() => listeners--) };
      }
      await using world = await start(() => storageIn(pool));
      const events = outbox({
        name: "sql",
        open: () => ({ begin: pool.begin, unsafe: pool.unsafe, listen }),
      });
      const shop = await world.process("a", undefined, { open: (mesh) => mesh.use(events) });
      await Promise.all([listening.promise, shop.state()]);
      for (const word of ["1", "2"]) {
        await pool.begin((open) => shop.mesh.use(events).publish(open, "a", word));
        await world.until(() => shop.heard.includes(word), 0);
        await world.until(async () => (await pool`SELECT 1 FROM muon_outbox`).length === 0, 0);
      }
      await shop.stop();
      assert.equal(listeners, 0);
    });

    test("a transaction waits only for one that has an event with the same key", async () => {
      await using world = await start(() => storageIn(pool));
      const events = (await world.process("a")).mesh.use(world.events);
      const impatient = (options) =>
        pool.begin(async (open) => {
          await open`SET LOCAL lock_timeout = 50`;
          await events.publish(open, "a", "second", options);
        });
      await pool.begin(async (open) => {
        for (const options of [{}, { key: "ada" }]) await events.publish(open, "a", "first", options);
        for (const options of [{}, { key: "bob" }]) {
          await pool.begin((other) => events.publish(other, "a", "other", options));
        }
        await assert.rejects(impatient({ key: "ada" }), /lock timeout/);
      });
    });

    test("a process that finds the tables missing does not lock them if another was faster", async () => {
      await pool`DROP TABLE IF EXISTS muon_outbox, muon_handled`;
      await pool.begin((writer) =>
        pool.begin(async (late) => {
          await late`SET LOCAL lock_timeout = 50`;
          const on = new PostgresConnection(async (text, values) => {
            if (text.startsWith("DO ")) {
              const inMuon = ["CREATE SCHEMA IF NOT EXISTS muon", "SET LOCAL search_path = muon"];
              await pool.unsafe([...inMuon, ...createOutboxTablesSql("postgres")].join(";"));
              await writer`LOCK muon_outbox IN ROW EXCLUSIVE MODE`;
            }
            return late.unsafe(text, values);
          });
          assert.ok((await ensureTables(on, await locateTables(on, SILENT), () => {})).indexed);
        })
      );
    });

    test("tables that lack their indexes get them", async () => {
      await using world = await start(() => storageIn(pool));
      await world.leave("a", []);
      await pool`DROP INDEX muon_outbox_marks, muon_outbox_scheduled`;
      await world.leave("a", []);
      const indexes =
        "SELECT indexname FROM pg_indexes WHERE schemaname = 'muon' AND tablename = 'muon_outbox' ORDER BY 1";
      assert.deepEqual(await world.column(indexes), [
        "muon_outbox_marks",
        "muon_outbox_pkey",
        "muon_outbox_scheduled",
      ]);
    });

    test("indexes that are missing or invalid are built while a transaction is open, and writers go on", async () => {
      await using world = await start(() => storageIn(pool));
      await world.leave("a", []);
      await pool`DROP INDEX muon_outbox_marks`;
      await pool`UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'muon_outbox_scheduled'::regclass`;
      await pool.begin(async (open) => {
        await open`LOCK muon_outbox IN ROW EXCLUSIVE MODE`;
        const shop = await world.process("a");
        await shop.write("a", "meanwhile");
      });
      const valid = "SELECT 1 FROM pg_index WHERE indrelid = 'muon_outbox'::regclass AND indisvalid";
      await world.until(async () => (await world.column(valid)).length === 3);
    });

    test("serializable transactions that call first for different keys do not conflict", async () => {
      await using world = await start(() => storageIn(pool));
      const events = (await world.process("a")).mesh.use(world.events);
      const bothAsked = Promise.withResolvers();
      let asked = 0;
      const ask = (key) =>
        pool.begin("isolation level serializable", async (open) => {
          const isFirst = await events.first(open, { key, scope: "tests" }).finally(() =>
            ++asked === 2 && bothAsked.resolve()
          );
          await bothAsked.promise;
          return isFirst;
        });
      assert.deepEqual(await Promise.all([ask("1"), ask("2")]), [true, true]);
    });

    test("rows without a mark are published, and have the time of their insert", async () => {
      await using world = await start(() => storageIn(pool));
      let isDown = true;
      const shop = await world.process("a", () => isDown ? new Error("down") : undefined);
      await world.putOld("old", "{}", '"old"');
      const [{ time }] = await pool`SELECT time FROM muon_outbox WHERE id = 'old'`;
      assert.equal((await shop.state()).lanes[0].oldest, time.getTime());
      isDown = false;
      await world.until(() => shop.heard.includes("old"));
    });
  });
});
