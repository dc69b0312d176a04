/** The outbox with each database layer, on real servers. `recipes_test.ts` runs the layers on the other runtimes. */
// test: installs
// test: slow, on node
// test: very heavy
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { event, outbox } from "../../../os/mod.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { inSql } from "../../support/outbox/storages.ts";
import { DAY, start } from "../../support/outbox/world.ts";
import { cuttingProxy } from "./cutting_proxy.ts";
import { buildBetterSqlite, generatePrisma, installClients, PRISMA_NEEDS_ENGINE } from "./packages.ts";

const installed = installClients();
after(() => installed[Symbol.dispose]());
const { CLIENTS, ...packages } = await import(installed.url);
if (process.env.MUON_TEST_LAYERS) delete CLIENTS.postgres["Prisma 8"];
if (PRISMA_NEEDS_ENGINE) delete CLIENTS.mariadb.Prisma;
const outboxIn = (open, custom) => outbox({ name: "sql", open, close() {} }, custom);

/** Starts a process whose outbox uses a client, in a database without tables. */
async function startShop(server, connect) {
  const stack = new AsyncDisposableStack();
  const isPostgres = server.url.startsWith("postgres");
  const admin = stack.adopt(
    (isPostgres ? CLIENTS.postgres.pg : CLIENTS.mariadb.mysql2)(server.url),
    ({ close }) => close(),
  );
  const query = (sql) => admin.database.query(sql).then((result) => result.rows ?? result[0]);
  await query("DROP TABLE IF EXISTS orders, muon_outbox, muon_handled, muon_outbox_locks");
  await query("CREATE TABLE orders (id text)");
  const proxy = stack.use(await cuttingProxy(server.url));
  const client = stack.adopt(await connect(proxy.url), ({ close }) => close());
  const events = outboxIn(() => client.database, client.custom);
  const world = stack.use(
    await start(() => inSql({ events, transact: client.transact, query, pause: () => query("SELECT 1") })),
  );
  const shop = await world.process("a");
  await shop.state();
  return {
    ...world,
    shop,
    client,
    proxy,
    outbox: shop.mesh.use(events),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

function layerTests(startWorld) {
  test("events, timers and ids are kept after a commit, and not after a rollback", async () => {
    await using world = await startWorld();
    const { outbox, shop } = world;
    const word = `ü ' " \\ $1 ? ${"x".repeat(5_000)}`;
    await shop.write("a", "canceled", { id: "old", delay: DAY });
    async function work(open) {
      await outbox.publishAll(open, [
        event("a", word, { key: "$2?" }),
        event("a", "replaced", { id: "new", delay: 5 }),
      ]);
      await outbox.publish(open, "a", "timer", { id: "new", delay: 50 });
      const canceled = [
        await outbox.cancelEvent(open, "a", "old"),
        await outbox.cancelEvent(open, "a", "old"),
      ];
      return [
        ...canceled,
        await outbox.first(open, { key: "1", scope: "tests" }),
        await outbox.first(open, { key: "1", scope: "tests" }),
      ];
    }
    await assert.rejects(
      world.transact((open) => work(open).then(() => assert.fail("no money"))),
      /no money/,
    );
    assert.deepEqual(await world.transact(work), [true, false, true, false]);
    world.clock.block(2 * DAY);
    await world.until(async () => (await world.column("SELECT id FROM muon_outbox")).length === 0);
    assert.deepEqual([shop.heard, shop.messages[0].key], [[word, "timer"], "$2?"]);
    assert.deepEqual(world.lines.filter((line) => /events wait|"level":"error"/.test(line)), []);
  });

  test("a key of first that is too long for PostgreSQL fails with muon's own error", async () => {
    await using world = await startWorld();
    const key = randomBytes(3_000).toString("hex");
    const outcome = await world.client.transact((open) => world.outbox.first(open, { key, scope: "tests" }))
      .catch(String);
    assert.match(String(outcome), /^true$|^TypeError: The key of first is too long/);
  });

  test("neither the database nor a transaction that has ended takes an event", async () => {
    await using world = await startWorld();
    const { layer, database } = world.client;
    let ended;
    await world.transact((open) => Promise.resolve(void (ended = open)));
    for (const given of [layer ?? database, ended]) {
      await assert.rejects(
        async () => await world.outbox.publish(given, "a", "x", { delay: DAY }),
        /transaction/i,
      );
    }
    const late = () =>
      assert.rejects(async () => await world.outbox.publish(ended, "a", "x", { delay: DAY }), /transaction/i);
    // The next transaction gets the same connection.
    if (!world.client.isPlain) await world.transact(late);
    assert.deepEqual(await world.column("SELECT id FROM muon_outbox"), []);
  });

  test("a transaction that was rolled back changes nothing, whether its connection is idle or has the next one", async () => {
    await using world = await startWorld();
    const { outbox, client } = world;
    await world.shop.write("a", "x", { id: "kept", delay: DAY });
    let ended;
    await assert.rejects(world.transact((open) => Promise.reject(new Error("no money", ended = open))));
    async function useEnded() {
      // Kysely makes further objects for the same transaction.
      for (const given of [ended, ended.withoutPlugins?.().withSchema("other") ?? ended]) {
        await assert.rejects(
          async () => await outbox.publish(given, "a", "x", { delay: DAY }),
          /transaction/i,
        );
        await assert.rejects(async () => await outbox.cancelEvent(given, "a", "kept"), /transaction/i);
        await assert.rejects(
          async () => await outbox.first(given, { key: "1", scope: "tests" }),
          /transaction/i,
        );
      }
    }
    await useEnded();
    await world.transact(async (open) => {
      if (!client.isPlain) await useEnded();
      assert.equal(await outbox.first(open.withoutPlugins?.() ?? open, { key: "1", scope: "tests" }), true);
    });
    assert.deepEqual(await world.column("SELECT id FROM muon_outbox"), ["kept"]);
  });

  test("a transaction that has ended without the layer's knowledge takes no event", async () => {
    await using world = await startWorld();
    let late;
    await world.transact(async (open) => {
      // MySQL does the same to the victim of a deadlock.
      await world.client.run(open, "ROLLBACK");
      late = (async () => await world.outbox.publish(open, "a", "x", { delay: DAY }))();
      await late;
    }).catch(() => {});
    await assert.rejects(late, /transaction/i);
    assert.deepEqual(await world.column("SELECT id FROM muon_outbox"), []);
  });

  test("a rollback between any two statements of the outbox leaves nothing behind", async () => {
    await using world = await startWorld();
    const { outbox, client } = world;
    await world.shop.write("a", "x", { id: "kept", delay: DAY });
    const rows = () =>
      Promise.all(["muon_outbox", "muon_handled"].map((table) => world.query(`SELECT * FROM ${table}`)));
    const before = await rows();
    const calls = [
      (open) => outbox.publish(open, "a", "moved", { id: "kept", delay: DAY }),
      (open) => outbox.cancelEvent(open, "a", "kept"),
      (open) => outbox.first(open, { key: "1", scope: "tests" }),
    ];
    for (const call of calls) {
      for (let statements = 0, outcome; outcome !== "complete"; statements++) {
        let calling;
        const failing = world.transact(async (open) => {
          calling = call(open).then(() => "complete", () => "interrupted");
          for (let sent = 0; sent < statements; sent++) await client.run(open, "DELETE FROM orders");
          throw new Error("no money");
        });
        await assert.rejects(failing, /no money/);
        outcome = await calling;
        assert.deepEqual(await rows(), before);
        assert.ok(statements > 0 || outcome === "interrupted");
      }
    }
    assert.equal(await world.shop.cancel("a", "kept"), true);
  });

  test("a connection that is cut before or after any statement leaves an order with its event, or neither", async () => {
    await using world = await startWorld();
    const { outbox, client, proxy } = world;
    const cutIds = [];
    let orders = [];
    for (let [attempt, passes, isDone] = [0, 0, false]; !isDone; attempt++) {
      assert.ok(attempt < 200, "no cut has hit the response to COMMIT");
      // The pool gets a connection first, and the relay's statements are no part of the count.
      await world.until(() => world.first(world.shop.mesh, "warm").then(() => true, () => false), 0);
      const id = String(attempt);
      proxy.passes = passes;
      await world.transact(async (open) => {
        await client.run(open, `INSERT INTO orders VALUES ('${id}')`);
        await outbox.publish(open, "a", id, { id, delay: DAY });
      }).catch((error) => assert.ok(proxy.passes < 0, error));
      const wasCut = proxy.passes < 0;
      proxy.passes = Infinity;
      if (wasCut) cutIds.push(id);
      else orders = await world.column("SELECT id FROM orders ORDER BY id");
      // Go back if no cut has come after the commit, because the number of messages varies by a few.
      passes += wasCut ? 1 : -3;
      isDone = !wasCut && cutIds.some((cutId) => orders.includes(cutId));
    }
    assert.deepEqual(await world.column("SELECT id FROM muon_outbox ORDER BY id"), orders);
    assert.ok(
      cutIds.filter((id) => !orders.includes(id)).length >= 10,
      `${orders} after ${cutIds.length} cuts`,
    );
  });

  test("a transaction publishes after the tables were dropped", async () => {
    await using world = await startWorld();
    await world.query("DROP TABLE muon_outbox, muon_handled");
    await world.shop.write("a", "after");
    await world.until(() => world.shop.heard.length === 1);
    assert.equal(world.logged(/were dropped/), 1);
  });
}

function unseenTransactionTest(startWorld) {
  test("a transaction that began before the outbox saw the layer takes events until it ends", async () => {
    await using world = await startWorld();
    const publish = async (open, id) => await world.outbox.publish(open, "a", id, { id, delay: DAY });
    const ended = await world.client.transactUnseen((open) => publish(open, "early").then(() => open));
    await assert.rejects(publish(ended, "idle"), /transaction/i);
    await world.transact(async (open) => {
      await assert.rejects(publish(ended, "late"), /transaction/i);
      await publish(open, "next");
    });
    assert.deepEqual(await world.column("SELECT id FROM muon_outbox ORDER BY id"), ["early", "next"]);
  });
}

function conflictTest(startWorld) {
  test("a statement of the relay is repeated after a serialization failure", async () => {
    await using world = await startWorld();
    await world.query(`DROP SEQUENCE IF EXISTS tries; CREATE SEQUENCE tries;
      CREATE OR REPLACE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN IF nextval(''tries'') < 3 THEN RAISE serialization_failure; END IF; RETURN NEW; END';
      CREATE TRIGGER conflict BEFORE INSERT ON muon_outbox FOR EACH ROW WHEN (NEW.position < 0) EXECUTE FUNCTION conflict()`);
    await world.shop.write("a", "x");
    await world.until(() => world.shop.heard.length === 1);
    assert.deepEqual(world.lines.filter((line) => /events wait/.test(line)), []);
  });
}

function drizzleSavepointTest(startWorld) {
  test("a nested transaction that was rolled back adds no event to the outer transaction", async () => {
    await using world = await startWorld();
    const publish = async (open, id) => await world.outbox.publish(open, "a", id, { id, delay: DAY });
    await world.transact(async (outer) => {
      let ended;
      const failing = outer.transaction((nested) => Promise.reject(new Error("no money", ended = nested)));
      await assert.rejects(failing, /no money/);
      await assert.rejects(publish(ended, "late"), /transaction/i);
      await outer.transaction((nested) => publish(nested, "nested"));
      await publish(outer, "outer");
    });
    assert.deepEqual(await world.column("SELECT id FROM muon_outbox ORDER BY id"), ["nested", "outer"]);
  });
}

function postgresTests(startWith) {
  test("Drizzle on a single connection takes an event in each of its transactions", async () => {
    await using world = await startWith(CLIENTS.postgres.pg);
    const connection = await world.client.database.connect();
    const database = packages.drizzleOnPg(connection);
    for (const word of "abc") await database.transaction((open) => world.outbox.publish(open, "a", word));
    connection.release();
    await world.until(() => world.shop.heard.length === 3);
  });

  test("neither postgres 3 nor a single client of pg is a database", async () => {
    await using world = await startWith(CLIENTS.postgres["postgres 4"]);
    assert.throws(() => world.shop.mesh.use(outboxIn(() => packages.postgres3())), /Install postgres@4/);
    assert.throws(() => world.shop.mesh.use(outboxIn(() => new packages.pg.Client())), /a Pool of pg/);
  });
}

function mysqlTests(startWith) {
  test("with replication, TypeORM's primary has the outbox", async () => {
    await using world = await startWith((url) =>
      packages.typeOrm({ type: "mariadb", replication: { master: { url }, slaves: [{ url }] } })
    );
    await world.shop.write("a", "x");
    await world.until(() => world.shop.heard.length === 1);
  });

  for (const name of ["Kysely", "Prisma"].filter((name) => name in CLIENTS.mariadb)) {
    test(`the database of ${name} is refused, with the advice to pass a pool`, async () => {
      await using world = await startWith(CLIENTS.mariadb[name]);
      assert.throws(() => world.shop.mesh.use(outboxIn(() => world.client.layer)), /a pool of mysql2/);
    });
  }
}

for (
  const [engine, database, moreTests] of [["postgres", "postgresql", postgresTests], [
    "mariadb",
    "mysql",
    mysqlTests,
  ]]
) {
  const program = engine === "mariadb" && process.env.MUON_TEST_MYSQL ? "mysql" : engine;
  describe(`on ${program}`, { skip: without(program) }, () => {
    let server;
    before(async () => {
      generatePrisma(join(installed.path, database), { database, generator: "prisma-client-js" });
      server = await startServer(program);
    }, { timeout: 120_000 });
    after(() => server[Symbol.asyncDispose]());

    for (const [name, connect] of Object.entries(CLIENTS[engine])) {
      describe(`with ${name}`, () => {
        layerTests(() => startShop(server, connect));
        if (/Kysely|Drizzle(?! on postgres)/.test(name)) {
          unseenTransactionTest(() => startShop(server, connect));
        }
        if (engine === "postgres") conflictTest(() => startShop(server, connect));
        if (/Drizzle/.test(name)) drizzleSavepointTest(() => startShop(server, connect));
      });
    }
    moreTests((connect) => startShop(server, connect));

    test("a database that opens asynchronously is opened again after it has failed", async () => {
      await using world = await startShop(server, CLIENTS[engine].TypeORM);
      let isAway = true;
      const events = outboxIn(() =>
        isAway ? Promise.reject(new Error("away")) : Promise.resolve(world.client.database)
      );
      const late = await world.process("b", undefined, { open: (mesh) => mesh.use(events) });
      await world.until(() => world.logged(/events wait.*away/), 0);
      isAway = false;
      const outbox = late.mesh.use(events);
      const results = await world.transact((open) =>
        Promise.all([
          outbox.publish(open, "a", "x", { id: "1" }),
          outbox.first(open, { key: "1", scope: "tests" }),
          outbox.cancelEvent(open, "a", "1"),
        ])
      );
      await world.until(() => late.heard.length === 1);
      assert.deepEqual([results, await late.reassign("old", "new"), (await late.state()).refused], [
        ["1", true, false],
        0,
        0,
      ]);
    });
  });
}

const SQLITE = {
  Drizzle(client) {
    const database = packages.drizzleOnSqlite(client);
    return { events: outboxIn(() => database), transact: async (work) => await database.transaction(work) };
  },
  Kysely(database) {
    const layer = new packages.Kysely({ dialect: new packages.SqliteDialect({ database }) });
    return { events: outboxIn(() => database), transact: (work) => layer.transaction().execute(work) };
  },
};

// Programs on Deno and Bun use their runtime's own client.
for (const [name, connect] of currentRuntime() === "node" ? Object.entries(SQLITE) : []) {
  buildBetterSqlite();

  test(`${name} on better-sqlite3 adds no event of a transaction that has ended to the next one`, async () => {
    await using world = await start(() => inSql(connect(new packages.BetterSqlite(":memory:"))));
    const shop = await world.process("a");
    const outbox = shop.mesh.use(world.events);
    const ended = [];
    for (const word of ["first", "second"]) {
      await world.transact((open) => {
        outbox.publish(open, "a", word);
        for (const given of ended) assert.throws(() => outbox.publish(given, "a", "late"), /transaction/i);
        ended.push(open);
      });
    }
    await world.clock.advance(6_000);
    assert.deepEqual(shop.heard, ["first", "second"]);
  });

  test(`${name} on better-sqlite3 publishes after a commit, and not after a rollback`, async () => {
    await using world = await start(() => inSql(connect(new packages.BetterSqlite(":memory:"))));
    const shop = await world.process("a");
    const failing = world.transact((open) => {
      shop.mesh.use(world.events).publish(open, "a", "rolled back");
      throw new Error("no money");
    });
    await assert.rejects(failing, /no money/);
    for (const word of ["replaced", "timer"]) await shop.write("a", word, { id: "1", delay: 50 });
    await world.clock.advance(6_000);
    assert.deepEqual([shop.heard, await world.first(shop.mesh, "open"), world.logged(/events wait/)], [
      ["timer"],
      false,
      0,
    ]);
  });
}

// Kysely 0.27 has no `startTransaction`.
if (currentRuntime() === "node" && "startTransaction" in packages.Kysely.prototype) {
  test("on better-sqlite3, what startTransaction of Kysely returns takes events until it ends", async () => {
    const database = new packages.BetterSqlite(":memory:");
    const layer = new packages.Kysely({ dialect: new packages.SqliteDialect({ database }) });
    await using world = await start(() => inSql(SQLITE.Kysely(database)));
    const shop = await world.process("a");
    const outbox = shop.mesh.use(world.events);
    const ended = [];
    for (const end of ["commit", "rollback", "commit"]) {
      const open = await layer.startTransaction().execute();
      outbox.publish(open, "a", end);
      for (const given of ended) {
        assert.throws(() => outbox.publish(given, "a", "late"), { status: "aborted" });
      }
      await open[end]().execute();
      ended.push(open);
    }
    await world.clock.advance(6_000);
    assert.deepEqual(shop.heard, ["commit", "commit"]);
  });
}
